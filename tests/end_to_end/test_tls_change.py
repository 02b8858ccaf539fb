"""Changes of the TLS mode through `tls.also` under write load, as docs/tasks/tls.md describes them."""

import json
import subprocess
from collections.abc import Sequence
from pathlib import Path

import pytest

from lab import old_cluster
from lab.client import Instance, Lab
from lab.etcd import members
from lab.etcd.ledger import absent, longest_gap_s
from lab.etcd.members import ClientTls
from lab.spec import ZONES
from tests.kit.etcd import versions as etcd_versions
from tests.kit.lab import group, recovery
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.group import terminate_in_group, wait_gone
from tests.kit.lab.handover import OLD_TIMING, PASSWORD, SETTINGS, Scenes, Security, scenes
from tests.kit.lab.harness import alert_of, summary_of, wait_until
from tests.kit.lab.mixed_fleet import Versions
from tests.kit.lab.tls_change import (
    CA,
    CA_AND_OFF,
    OFF,
    PAUSE_S,
    WITHIN_S,
    Tls,
    grow,
    launch,
    settings,
    started,
    wait_serving,
)
from tests.kit.load import Writer
from tests.kit.releases import CHECKOUT, Release
from tools.chaos.certificates import Certificates, issued

__all__ = ["scenes"]

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1800)]


class Client(Writer):
    """A writer that uses only TLS, or without `tls` only plain text.

    Each member has a client of its own, so that one that is starting and does not answer yet causes no gap.
    """

    def __init__(self, lab: Lab, prefix: str, tls: ClientTls | None = None) -> None:
        super().__init__(lab, prefix=prefix, clients=8, pause_s=PAUSE_S)
        self._tls, self._read_addresses = tls, lab.addresses

    def _addresses_for(self, client: int) -> Sequence[str]:
        return super()._addresses_for(client)[client : client + 1]

    def _put(self, address: str, key: str) -> tuple[int, int] | None:
        return members.acknowledged(address, key, key, self._timeout_s, self._tls)

    def wait_served_by_all(self) -> None:
        since, addresses = len(self.acknowledged), set(self.lab.addresses())
        wait_until(lambda: addresses <= {each.address for each in self.acknowledged[since:]}, 60, self.prefix)


def take_away(lab: Lab, instance: Instance) -> None:
    autoscaling = lab.aws("autoscaling")
    autoscaling.terminate_instance_in_auto_scaling_group(InstanceId=instance.id, ShouldDecrementDesiredCapacity=True)
    wait_gone(lab, instance, WITHIN_S)


def refresh(lab: Lab, tls: Tls, *only: Instance) -> None:
    """Replace all instances by an instance refresh, or `only` these in the same way: launching before terminating."""
    size = len(lab.instances())
    if not only:
        lab.change(settings=settings(tls))
        group.refresh(lab)
        wait_serving(lab, size)
    for old in only:
        new = launch(lab, tls)
        wait_until(lambda new=new: lab.instance(new.id).lifecycle == "InService", WITHIN_S, "its hook")  # type: ignore[misc]
        take_away(lab, old)
        wait_serving(lab, size)


def assert_refused(lab: Lab, tls: Tls, said: str) -> None:
    new = launch(lab, tls)
    wait_until(lambda: said in alert_of(new), WITHIN_S, f"the alert {said!r}", every_s=0.3)
    assert "tls.also" in alert_of(new)
    assert lab.instance(new.id).lifecycle == "Pending:Wait"
    assert not recovery.acted(new, "AddLearner")
    take_away(lab, new)


def assert_all_kept(lab: Lab, reader: ClientTls | None, *clients: Client) -> None:
    """Assert that the first generation still has every acknowledged write, and print the longest gap between two."""
    held = wait_until(lambda: members.get_prefix(lab.addresses()[0], "by/", tls=reader), 60, "the keys")
    writes = [each for client in clients for each in client.acknowledged]
    assert len(writes) > 1
    assert absent(writes, held) == []
    assert recovery.generations(lab) == [1]
    print(f"{len(writes)} acknowledged writes; the longest gap is {longest_gap_s(writes):.2f} s")  # noqa: T201


def answering(lab: Lab, tls: ClientTls | None) -> list[str]:
    return [each for each in lab.addresses() if members.status(each, tls=tls) is not None]


def tls_status(lab: Lab, *words: str) -> str:
    done = recovery.on_machine(lab, lab.instances()[-1], "tls", "status", *words)
    assert done.returncode == 0, done.stderr
    return done.stdout


def from_plain_text(lab: Lab, final: Tls, folder: Path, own: ClientTls | None = None) -> None:
    with Client(lab, "by/plain/") as plain:
        refresh(lab, final | {"also": "off"})
        tls = own or issued(lab, folder / "client")
        with Client(lab, "by/tls/", tls=tls) as secure:
            plain.wait_served_by_all()
            secure.wait_served_by_all()
            said = tls_status(lab)
            assert said.count("still answers plain text") == len(lab.instances())
            assert "remove tls.also" in said
            refresh(lab, final)
            secure.wait_served_by_all()
    assert answering(lab, None) == []
    assert_all_kept(lab, tls, plain, secure)


def test_one_member_goes_from_plain_text_to_its_own_authority(make_lab: MakeLab, tmp_path: Path) -> None:
    from_plain_text(started(make_lab, OFF, size=1, enforces_iam=True), CA, tmp_path)


@pytest.mark.tier("release")
@pytest.mark.every_line
def test_from_plain_text_to_the_clusters_authority(make_lab: MakeLab, tmp_path: Path) -> None:
    lab = started(make_lab, OFF, enforces_iam=True)
    from_plain_text(lab, CA, tmp_path)
    assert json.loads(tls_status(lab, "--json"))["change"] is None


def test_from_plain_text_to_files(make_lab: MakeLab, tmp_path: Path) -> None:
    lab, folder = started(make_lab, OFF), tmp_path / "files"
    from_plain_text(lab, Certificates.settings(folder)["tls"], tmp_path, Certificates.made(lab, folder).client)


def test_members_on_kept_volumes_change_as_they_move(make_lab: MakeLab, tmp_path: Path) -> None:
    lab = started(make_lab, OFF, kept_volumes=True)
    before = {each.id for each in members.member_list(lab.addresses()[0]) or ()}

    def move_all(tls: Tls) -> None:
        lab.change(settings=settings(tls))
        for old in lab.instances():
            terminate_in_group(lab, old)
            wait_gone(lab, old, WITHIN_S)
            wait_serving(lab, 3)

    with Client(lab, "by/plain/") as plain:
        move_all(CA_AND_OFF)
        tls = issued(lab, tmp_path / "client")
        with Client(lab, "by/tls/", tls=tls) as secure:
            move_all(CA)
            secure.wait_served_by_all()
    assert {each.id for each in members.member_list(lab.addresses()[0], 30, tls) or ()} == before
    assert answering(lab, None) == []
    assert_all_kept(lab, tls, plain, secure)


def test_from_files_to_the_clusters_authority_and_no_step_is_skipped(make_lab: MakeLab, tmp_path: Path) -> None:
    folder = tmp_path / "files"
    files = Certificates.settings(folder)["tls"]
    first, second = files | {"also": "ca"}, files | {"mode": "ca", "also": "files"}
    lab = started(make_lab, files, size=0, enforces_iam=True)
    own = Certificates.made(lab, folder).client
    grow(lab, 3)
    with Client(lab, "by/files/", tls=own) as unchanged:
        one, *others = lab.instances()
        refresh(lab, first, one)
        assert_refused(lab, second, "does not accept this instance's certificate")
        refresh(lab, first, *others)
        unchanged.wait_served_by_all()
    new = issued(lab, tmp_path / "client")
    old = ClientTls(new.ca, own.cert, own.key)
    with Client(lab, "by/old/", tls=old) as with_old, Client(lab, "by/new/", tls=new) as with_new:
        one, *others = lab.instances()
        refresh(lab, second, one)
        assert len(json.loads(tls_status(lab, "--json"))["change"]["waits"]) == 2
        assert_refused(lab, CA, "presents a certificate of a CA that this instance does not trust")
        refresh(lab, second, *others)
        with_old.wait_served_by_all()
        with_new.wait_served_by_all()
        assert not any(recovery.acted(each, "ReloadEtcd") for each in lab.instances(all=True))
        refresh(lab, CA)
        with_new.wait_served_by_all()
    assert answering(lab, old) == []
    assert_all_kept(lab, new, with_old, with_new)
    assert_all_kept(lab, new, unchanged)


def test_back_to_plain_text_and_no_step_is_skipped(make_lab: MakeLab, tmp_path: Path) -> None:
    lab = started(make_lab, CA)
    tls = issued(lab, tmp_path / "client")
    with Client(lab, "by/tls/", tls=tls) as secure, Client(lab, "by/plain/") as plain:
        one, *others = lab.instances()
        refresh(lab, CA_AND_OFF, one)
        assert_refused(lab, OFF, "requires TLS")
        refresh(lab, CA_AND_OFF, *others)
        refresh(lab, OFF)
        plain.wait_served_by_all()
    assert_all_kept(lab, None, plain, secure)


def test_released_agents_serve_beside_the_first_step_and_bar_the_last(
    release: Release, make_lab: MakeLab, tmp_path: Path
) -> None:
    versions = Versions(release, tmp_path)
    lab = started(make_lab, OFF, **versions.lab)
    with Client(lab, "by/plain/") as plain:
        one, two, _ = lab.instances()
        versions.set_default(CHECKOUT)
        assert_refused(lab, CA, 'tls.mode is "ca" in its settings and "off"')
        refresh(lab, CA_AND_OFF, one)
        assert_refused(lab, CA, "uses plain text between members")
        versions.set_default(versions.released)
        refresh(lab, OFF, two)
        plain.wait_served_by_all()
    assert_all_kept(lab, None, plain)


def test_a_quorum_that_is_lost_in_the_last_step_is_recovered(make_lab: MakeLab, tmp_path: Path) -> None:
    lab = started(make_lab, CA_AND_OFF)
    tls = issued(lab, tmp_path / "client")
    with Client(lab, "by/tls/", tls=tls) as secure:
        one, _, survivor = lab.instances()
        refresh(lab, CA, one)
        secure.wait_served_by_all()
        recovery.terminate_together(lab, *(each for each in lab.instances() if each.id != survivor.id))
        recovery.wait_formed(lab, 2, WITHIN_S)
        wait_serving(lab, 3)
    held = members.get_prefix(survivor.address, "by/", 30, tls) or {}
    assert absent(secure.acknowledged, held) == []
    assert answering(lab, None) == [survivor.address]


def test_a_cluster_with_tls_for_clients_and_plain_peers_is_adopted(scenes: Scenes) -> None:
    """Its members have no peer certificates, and the agents' only login is their client certificate."""
    files = Certificates.settings(scenes.folder)["tls"]
    scene = scenes.group(
        security=Security.CERTIFICATE, hold=old_cluster.HOLD, settings=SETTINGS | {"tls": files | {"also": "off"}}
    )
    lab, names = scene.lab, old_cluster.names(3)
    servers = [lab.add_server(name, zone) for name, zone in zip(names, ZONES, strict=True)]
    cluster = ",".join(f"{each.name}=http://{each.address}:2380" for each in servers)
    for each in servers:
        client, peer = f"https://{each.address}:2379", f"http://{each.address}:2380"
        flags = (
            f"--name={each.name} --listen-client-urls={client} --advertise-client-urls={client} "
            f"--listen-peer-urls={peer} --initial-advertise-peer-urls={peer} --initial-cluster={cluster} "
            f"--client-cert-auth --trusted-ca-file={files['ca']} --cert-file={files['cert']} --key-file={files['key']}"
        )
        lab.on_server(each.name, "start", [scene.etcd, *flags.split(), *OLD_TIMING])
    wait_until(lambda: members.acknowledged(servers[0].address, "by/first", "it", tls=lab.tls), 60, "a write")
    with members.as_user("root", PASSWORD):
        for words in (("user", "add", f"root:{PASSWORD}"), ("user", "grant-role", "root", "root"), ("auth", "enable")):
            scene.etcdctl(*words)
        with Client(lab, "by/tls/", tls=lab.tls) as secure:
            scene.run("adopt", *scene.urls, "--yes")
            scene.run("adopt", "--finish", "--yes")
            scene.wait_fleet_alone()
            secure.wait_served_by_all()
        assert_all_kept(lab, lab.tls, secure)


def test_the_way_back_is_refused_while_the_agents_log_in_by_certificate(make_lab: MakeLab) -> None:
    version = etcd_versions.of_line("3.6")
    lab = started(make_lab, CA | {"also": "off"}, size=1, etcd=str(version.etcd))
    (old,) = lab.instances()
    assert "refused" not in tls_status(lab)
    for words in ("user add root --no-password", "user grant-role root root", "auth enable"):
        command = [str(version.etcdctl), f"--endpoints=http://{old.address}:2379", "--command-timeout=60s"]
        subprocess.run([*command, *words.split()], check=True, capture_output=True)
    assert 'refused: tls.mode = "off"' in tls_status(lab)

    new = launch(lab, OFF)
    wait_until(lambda: "auth disable" in alert_of(new), WITHIN_S, "the alert that names the remedy", every_s=0.3)
    wait_until(lambda: "authentication" in summary_of(old).get("verdict", ""), WITHIN_S, "the verdict of the member")
    done = recovery.on_machine(lab, old, "auth", "disable", "--yes")
    assert done.returncode == 0, done.stderr
    wait_serving(lab, 2)
