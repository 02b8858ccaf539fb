"""The list of declared clients, which Terraform or a person writes."""

import json

import pytest

from agent.declared_clients.declarations import Declaration, declarations_in


def listing(**clients: object) -> str:
    return json.dumps({"clients": clients})


def test_every_field_is_read() -> None:
    app = {"id": "3f-9", "prefixes": ["/app/"], "read_prefixes": ["/é"], "gateway": True}
    found, kube = declarations_in(listing(app=app, kube={"id": "1", "admin": True}))
    assert found == Declaration("app", "3f-9", (b"/app/",), ("/é".encode(),), gateway=True)
    assert kube == Declaration("kube", "1", admin=True)
    assert found.user == "declared~app~3f-9"


def test_only_the_id_is_required() -> None:
    nulls = dict.fromkeys(("prefixes", "read_prefixes", "admin", "gateway"))
    found = declarations_in(listing(a={"id": "1"}, b={"id": "1", **nulls}))
    assert found == (Declaration("a", "1"), Declaration("b", "1"))


def test_an_editors_byte_order_mark_is_ignored() -> None:
    assert declarations_in("\ufeff" + listing()) == ()


def test_the_longest_user_fits_a_common_name() -> None:
    (found,) = declarations_in(listing(**{"n" * 18: {"id": "1" * 36}}))
    assert len(found.user) == 64


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("", "line 1 column 1"),
        ("{\u201cclients\u201d: {}}", "column 2 .* retype the left double quotation mark"),
        ('{"clients":\u00a0{}}', "retype the no-break space"),
        ("{}", "field 'clients': expected dict, got nothing"),
        ('{"clients": {}, "app": {}}', "unknown field 'app'"),
        ('{"clients": {"a": {"id": "1"}, "a": {"id": "2"}}}', "'a' appears twice"),
        (listing(app=None), "client 'app': field 'app': expected dict"),
        (listing(app={}), "client 'app': field 'id': expected str, got nothing"),
        (listing(app={"id": "A"}), "field 'id': expected 1 to 36 lower-case"),
        (listing(app={"id": "1", "prefix": ["/app/"]}), "unknown field 'prefix': expected only id, prefixes"),
        (listing(app={"id": "1", "prefixes": "/app/"}), "field 'prefixes': expected list"),
        (listing(app={"id": "1", "read_prefixes": [""]}), "field 'read_prefixes': expected a prefix such as"),
        (listing(app={"id": "1", "admin": "false"}), "field 'admin': expected bool"),
        (listing(app={"id": "1", "admin": True, "gateway": True}), 'a client of the gateway cannot be "admin"'),
        (listing(**{"a~b": {"id": "1"}}), "client 'a~b': expected a name of"),
        (listing(**{"n" * 19: {"id": "1" * 36}}), "54 characters together"),
    ],
)
def test_an_error_names_its_cause(text: str, said: str) -> None:
    with pytest.raises(ValueError, match=said):
        declarations_in(text)
