"""What a database's users and roles mean for a client that has only that database."""

import pytest

from agent.model.etcd.accounts import Account, Accounts


@pytest.mark.parametrize(
    ("enabled", "password", "needs_one"), [(True, b"", True), (True, b"hash", False), (False, b"", False)]
)
def test_root_needs_a_certificate_if_authentication_is_on_and_it_has_no_password(enabled, password, needs_one):
    users = {"root": Account(password), "app": Account(b"hash")}
    assert Accounts(enabled, users).root_needs_a_certificate is needs_one
