"""What the settings of each step in a change of the TLS mode lead to."""

from pathlib import Path

import pytest

from agent.host.etcd_launch import etcd_environment
from agent.model.decision.actions import Launch
from agent.model.ids import InstanceId, PeerUrl
from agent.settings import loading
from agent.settings.policy import policy
from agent.settings.schema import Settings
from agent.wiring.iam_scope import iam_scope
from agent.wiring.local_etcd import etcd_settings

GIVEN = """[cluster]
name = "prod"
[storage]
bucket = "acme"
[dns]
zone_id = "Z123456"
name = "etcd.internal"
[tls]
"""
FILES = "".join(f'{each} = "/{each}"\n' for each in ("ca", "cert", "key", "peer_ca", "peer_cert", "peer_key"))
PLAIN, TLS, ISSUED = "http://10.0.0.1:2379", "https://10.0.0.1:2379", "/var/lib/etcd/tls/current"


def settings_at(folder: Path, mode: str, also: str) -> Settings:
    config = folder / "config.toml"
    config.write_text(f'{GIVEN}mode = "{mode}"\nalso = "{also}"\n{FILES if "files" in (mode, also) else ""}')
    return loading.load(config)


@pytest.mark.parametrize(
    ("mode", "also", "urls", "peers", "presented", "trusted"),
    [
        ("ca", "off", f"{PLAIN},{TLS}", "http", f"{ISSUED}/peer.crt", f"{ISSUED}/peers-ca.crt"),
        ("files", "off", f"{PLAIN},{TLS}", "http", "/peer_cert", "/peer_ca"),
        ("files", "ca", TLS, "https", "/peer_cert", f"{ISSUED}/both-peers-ca.crt"),
        ("ca", "files", TLS, "https", f"{ISSUED}/peer.crt", f"{ISSUED}/both-peers-ca.crt"),
    ],
)
def test_what_etcd_answers_presents_and_trusts(
    tmp_path: Path, mode: str, also: str, urls: str, peers: str, presented: str, trusted: str
) -> None:
    settings = settings_at(tmp_path, mode, also)
    launch = Launch(InstanceId("i-a"), PeerUrl(""), "existing", "", ())
    told = etcd_environment(launch, etcd_settings(settings, "10.0.0.1", tmp_path), "3.6.0")
    assert (told["ETCD_LISTEN_CLIENT_URLS"], told["ETCD_ADVERTISE_CLIENT_URLS"]) == (urls, urls)
    assert (told["ETCD_PEER_CERT_FILE"], told["ETCD_PEER_TRUSTED_CA_FILE"]) == (presented, trusted)
    assert (settings.peer_scheme, policy(settings).tls_mode) == (peers, mode)


def test_the_role_may_use_the_authority_from_the_first_step(tmp_path: Path) -> None:
    assert iam_scope(settings_at(tmp_path, "files", "ca")).parameters == "/etcd-asg-agent/prod"
    assert iam_scope(settings_at(tmp_path, "files", "off")).parameters == ""


@pytest.mark.parametrize(
    ("mode", "also", "services"),
    [
        ("off", "", {"_etcd-client"}),
        ("ca", "off", {"_etcd-client", "_etcd-client-ssl"}),
        ("ca", "", {"_etcd-client-ssl"}),
    ],
)
def test_each_answered_scheme_has_its_srv_record(tmp_path: Path, mode: str, also: str, services: set[str]) -> None:
    names = policy(settings_at(tmp_path, mode, also)).dns
    assert names is not None
    records = names.of(frozenset({("10.0.0.1", 2379)}))
    assert {each.name.partition(".")[0] for each in records if each.type == "SRV"} == services
