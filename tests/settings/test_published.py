"""Which settings are published."""

from agent.settings import published


def test_what_stays_on_the_machine() -> None:
    """A new setting is published unless it is a path. Add a program, an endpoint or a secret to this set."""
    assert sorted(published.OF_THE_MACHINE) == [
        "auth.password_file", "etcd.binary", "etcd.data_root", "etcd.extra", "etcd.supervisor", "log.format",
        "log.level", "tls.ca", "tls.cert", "tls.key", "tls.peer_ca", "tls.peer_cert", "tls.peer_key", "volumes.id_file",
    ]  # fmt: skip
    assert set(published.ALWAYS_NEEDED) <= set(published.PUBLISHED)
