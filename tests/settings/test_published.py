"""Which settings are published."""

import pytest

from agent.settings import loading, published


def test_what_stays_on_the_machine() -> None:
    """A new setting is published unless it is a path. Add a program, an endpoint or a secret to this set."""
    assert sorted(published.OF_THE_MACHINE) == [
        "auth.password_file", "etcd.binary", "etcd.data_root", "etcd.extra", "etcd.supervisor", "log.format",
        "log.level", "tls.ca", "tls.cert", "tls.key", "tls.peer_ca", "tls.peer_cert", "tls.peer_key", "volumes.id_file",
    ]  # fmt: skip
    assert set(published.ALWAYS_NEEDED) <= set(published.PUBLISHED)


@pytest.mark.parametrize(
    ("own", "shared"), [("10.0.1.5:80", "0.0.0.0:80"), ("[2001:db8::5]:80", "[::]:80"), ("[::1]:80", "[::1]:80")]
)
def test_an_instances_own_address_is_not_published(own: str, shared: str) -> None:
    settings = loading.load(None, flags={"cluster.name": "prod", "storage.bucket": "acme-etcd", "http.listen": own})
    assert published.values_of(settings)["http.listen"] == shared
