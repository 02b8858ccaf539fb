"""The scenes in which a release stores each kind of object that it knows. Its own agent and commands write them all.

Each scene ends with one instance, so that its fixture is small and the test needs only one etcd.
"""

import json
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from lab import old_cluster
from lab.declared_clients import declare, published
from lab.spec import ACCOUNT, LabSpec
from tests.kit.lab import recovery
from tests.kit.lab.evidence import identity
from tests.kit.lab.harness import read_imds, running_lab, statuses, wait_until, wait_whole
from tests.kit.lab.kept_volumes import ledger
from tests.kit.lab.log_archive import SLOW_DOWN, kill_at_once
from tests.kit.lab.recover_command import SURE
from tests.kit.lab.stored_chunks import is_archived, wait_in_archive
from tests.kit.lab.two_sites import two_sites
from tests.kit.releases import RELEASES, Release
from tests.stored_data.fixture_files import Expected
from tools.stored_data.released_site import WITHIN_S, ReleasedSite

SETTINGS: dict[str, dict[str, Any]] = {
    "timing": recovery.TIMING_UNDER_LOAD,
    # No snapshot becomes due by its age, so the last writes are only in the log archive. And none expires.
    "snapshots": {"interval": "1h", "keep_newest": 50},
}


def is_at_least(release: Release, name: str) -> bool:
    return RELEASES.index(release) >= [each.name for each in RELEASES].index(name)


@dataclass(frozen=True)
class Stage:
    """What a scene is given."""

    release: Release
    code: Path  # the release's checkout
    etcd: Path  # of the release's line
    work: Path  # for the labs
    saved: Path  # becomes the fixture

    def spec(self, **wanted: Any) -> LabSpec:
        spec = LabSpec(instances=1, etcd=str(self.etcd), settings=SETTINGS, pace=recovery.PACE, keeps_versions=True)
        return replace(spec, environment={"PYTHONPATH": str(self.code)}, **wanted)

    @contextmanager
    def site(self, **wanted: Any) -> Iterator[ReleasedSite]:
        """Run a lab during the block, and then save what it has stored. `wanted` are fields of `LabSpec`."""
        with running_lab(self.spec(**wanted), self.work / "lab") as lab:
            site = ReleasedSite(lab, self.code)
            yield site
            site.halt()
            site.save(self.saved / "site")


# ---- life ------------------------------------------------------------------------------------------------------------


def life(stage: Stage) -> None:
    """A cluster forms, is recovered in each way, and takes writes all the while. The test starts it again."""
    archives = is_at_least(stage.release, "0.2.0")
    with stage.site() as site:
        site.wait_serving(1)
        site.write("in the first generation")
        site.wait_stored("drills/")
        _damage_a_snapshot(site)
        site.run("hold", "on", "--why", "maintenance")
        site.run("hold", "off")

        _lose_the_instance(site, archives=archives)
        _restore_a_file(site, stage.work / "saved.db", via_s3=not is_at_least(stage.release, "0.3.0"))
        if archives:
            _roll_back_the_disk(site, stage.work / "rolled-back")
            _restore_a_revision(site)

        site.lab.scale(3)
        wait_whole(site.lab, 3, WITHIN_S)
        if is_at_least(stage.release, "0.3.0"):
            site.run("restart", site.instance.id, "--yes")
        _lose_the_majority(site)

        site.write("before the last snapshot")
        site.take_snapshot()
        in_snapshot = dict(site.written)
        site.write("after the last snapshot")
        if archives:
            _wait_archived(site)
        instance = site.instance.id

    Expected(instance, site.written, site.written if archives else in_snapshot).write(stage.saved)


def _damage_a_snapshot(site: ReleasedSite) -> None:
    """Overwrite a snapshot's data, so that `snapshot verify --mark` marks it as bad."""
    name = site.take_snapshot()
    bucket, prefix = recovery.root(site.lab)
    where = {"Bucket": bucket, "Key": f"{prefix}{name}.db.zst"}
    size_bytes = site.lab.aws("s3").head_object(**where)["ContentLength"]
    site.lab.aws("s3").put_object(**where, Body=bytes(size_bytes))
    site.run_once("snapshot", "verify", name, "--mark")
    site.wait_stored(f"{name}.bad")


def _lose_the_instance(site: ReleasedSite, *, archives: bool) -> None:
    """Terminate the only instance, so that the next one recovers from the bucket."""
    generation = recovery.head(site.lab)
    site.write("before the loss of the only instance")
    if archives:
        _wait_archived(site)
    else:
        site.take_snapshot()
    site.lab.terminate(site.instance.id)
    site.wait_serving(generation + 1)


def _restore_a_file(site: ReleasedSite, file: Path, *, via_s3: bool) -> None:
    """Import a snapshot. On an operator's machine, the command may not know the location, which an agent then adds."""
    generation = recovery.head(site.lab)
    site.etcdctl("snapshot", "save", str(file))
    source = str(file)
    if via_s3:
        site.lab.aws("s3").put_object(Bucket=LabSpec.bucket, Key=file.name, Body=file.read_bytes())
        source = f"s3://{LabSpec.bucket}/{file.name}"
    site.run("recover", "--from", source, *SURE, elsewhere=True)
    site.wait_serving(generation + 1)


def _roll_back_the_disk(site: ReleasedSite, copy: Path) -> None:
    """Put an earlier state of etcd's data back, so that the agent marks the later snapshot as undone."""
    instance = site.instance
    site.halt()
    shutil.copytree(instance.disk / "data", copy)
    site.lab.start_agent(instance.id)

    for number in range(10):
        site.etcdctl("put", f"undone/{number}", "by the rollback")
    undone = site.take_snapshot()

    site.halt()
    shutil.rmtree(instance.disk / "data")
    copy.rename(instance.disk / "data")
    site.lab.start_agent(instance.id)
    site.wait_stored(f"{undone}.bad")


def _restore_a_revision(site: ReleasedSite) -> None:
    """Take back a write with `recover --at`, which replays the log archive."""
    generation = recovery.head(site.lab)
    site.take_snapshot()
    site.write("before the restored revision")
    revision = _wait_archived(site)
    site.etcdctl("put", "mistake", "taken back by the restore")
    _wait_archived(site)
    site.run("recover", "--at", revision, *SURE)
    site.wait_serving(generation + 1)


def _lose_the_majority(site: ReleasedSite) -> None:
    """Terminate one of three instances, and stop and exclude another, so that the first is rescued."""
    lab, generation = site.lab, recovery.head(site.lab)
    site.write("before the loss of the majority")
    _wait_in_step(site)

    _, stopped, terminated = lab.instances()
    lab.stop(stopped.id)
    _shrink_by(site, terminated.id)
    site.wait_stored(f"assembly/{generation:06d}/{site.instance.id}")
    site.run("recover", "--exclude", stopped.id, "--why", "it does not return", "--yes")
    _shrink_by(site, stopped.id)
    site.wait_serving(generation + 1)


def _shrink_by(site: ReleasedSite, instance: str) -> None:
    autoscaling = site.lab.aws("autoscaling")
    autoscaling.terminate_instance_in_auto_scaling_group(InstanceId=instance, ShouldDecrementDesiredCapacity=True)


def _wait_in_step(site: ReleasedSite) -> None:
    def revisions() -> list[int]:
        return [status.revision for status in statuses(site.lab).values()]

    wait_until(lambda: len(found := revisions()) == 3 and len(set(found)) == 1, WITHIN_S, "three equal revisions")


def _revision(site: ReleasedSite) -> int:
    return int(json.loads(site.etcdctl("get", "changed", "--write-out=json"))["header"]["revision"])


def _wait_archived(site: ReleasedSite) -> int:
    """Wait until the log archive has the present revision, and return that."""
    revision = _revision(site)
    wait_in_archive(site.lab, recovery.head(site.lab), revision)
    return revision


# ---- the other scenes ------------------------------------------------------------------------------------------------


def secured(stage: Stage) -> None:
    """A cluster with its own CA and a client's certificate is restored on a kept volume."""
    has_notices, keeps_volumes = is_at_least(stage.release, "0.5.0"), is_at_least(stage.release, "0.2.0")
    settings = {**SETTINGS, "tls": {"mode": "ca"}} | ({"http": {"tls": True}} if has_notices else {})
    with stage.site(instances=0, settings=settings, kept_volumes=keeps_volumes, terminate_hook_s=600) as site:
        with site.lab.injecting(service="ssm", status=400, code="AccessDeniedException"):
            site.lab.scale(1)
            if has_notices:
                site.wait_stored("assembly/notices/")
        site.wait_serving(1)
        site.write("with TLS")
        site.run("tls", "issue", "--client", "app", "--out", stage.work / "client")

        if keeps_volumes:
            # The restored snapshot lacks the last write, so the copy in the quarantine does not expire.
            name = site.take_snapshot()
            site.write("after the restored snapshot")
            kept_keys = ("--keep", "changed") if is_at_least(stage.release, "0.3.0") else ()
            site.run("recover", "--from", f"{name}.json", *kept_keys, *SURE)
            site.wait_serving(2)
            _retire_a_volume(site)


def _retire_a_volume(site: ReleasedSite) -> None:
    """Let a second instance join, and leave under the group's hook, so that its volume is retired."""
    site.lab.scale(2)
    second = wait_until(lambda: site.lab.instances()[1:], WITHIN_S, "a second instance")[0]
    wait_until(lambda: (identity(second) or {}).get("stage") == "member", WITHIN_S, "its member", every_s=1)
    _shrink_by(site, second.id)
    wait_until(lambda: any(entry["retired"] for entry in ledger(site.lab).values()), WITHIN_S, "a retirement", 1)


def adopted(stage: Stage) -> None:
    """An operator adopts a cluster. The instance then reports as one of another account would."""
    # By default, an agent reaches only a bucket of its own account.
    owner = {"storage": {"owner": ACCOUNT}} if is_at_least(stage.release, "0.8.0") else {}
    with stage.site(hold=old_cluster.HOLD, settings=SETTINGS | owner) as site:
        (server,) = old_cluster.start(site.lab, old_cluster.names(1), str(stage.etcd))
        site.write("before the adoption")
        site.run("adopt", f"http://{server.address}:2379", "--yes", "--one-zone")
        site.run("adopt", "--finish", "--yes", "--one-zone")
        site.wait_serving(1)
        _report_from_another_account(site)


def _report_from_another_account(site: ReleasedSite) -> None:
    instance, path = site.instance, "dynamic/instance-identity/document"
    site.halt()
    site.lab.imds(instance.id, path, json.dumps(json.loads(read_imds(instance, path)[1]) | {"accountId": "2" * 12}))
    site.lab.start_agent(instance.id)
    site.wait_stored("assembly/000000/")


def rewritten(stage: Stage) -> None:
    """`recover --records` files a record in place of an invalid one."""
    with stage.site() as site:
        site.wait_serving(1)
        bucket, prefix = recovery.root(site.lab)
        site.lab.aws("s3").put_object(Bucket=bucket, Key=prefix + recovery.record_key(1), Body=b"")
        site.run("recover", "--records", "--why", "the record is damaged", "--yes")
        site.wait_stored(recovery.record_key(2))


def moved(stage: Stage) -> None:
    """`recover --from-copy` moves a cluster to another site, and fences the old one."""
    with two_sites(stage.work, stage.spec(), longest_delay_s=0) as sites:
        old, new = ReleasedSite(sites.old, stage.code), ReleasedSite(sites.new, stage.code)
        old.wait_serving(1)
        old.write("before the move")
        _wait_archived(old)
        sites.replicator.catch_up()
        new.wait_stored("generations/settings/")

        operator = sites.operator.having(PYTHONPATH=str(stage.code))
        done = operator.run("recover", *sites.at_new, "--from-copy", sites.copy, *SURE, timeout=WITHIN_S)
        assert done.returncode == 0, done.stdout + done.stderr
        new.wait_serving(recovery.head(sites.new))
        wait_until(lambda: identity(old.instance) is None, WITHIN_S, "the old site's data in the quarantine")

        for name, site in (("site", old), ("new-site", new)):
            site.halt()
            site.save(stage.saved / name)


def revived(stage: Stage) -> None:
    """The only instance loses power. Its replacement's agent starts it again, and takes its place."""
    with stage.site(launches_first=True, launch_hook_s=600, terminate_hook_s=600) as site:
        site.wait_serving(1)
        stopped = site.instance
        wait_until(lambda: site.instance.lifecycle == "InService", WITHIN_S, "the end of the launch", every_s=1)
        site.write("before the loss of power")
        site.lab.aws("ec2").stop_instances(InstanceIds=[stopped.id])
        site.wait_stored("assembly/revivals/")
        wait_until(lambda: site.instance.id != stopped.id, WITHIN_S, "the end of the revived instance", every_s=1)
        site.wait_serving(1)


def replayed(stage: Stage) -> None:
    """A generation is lost before its first snapshot, so that the log archive is replayed on its start."""
    with stage.site(instances=0) as site:
        with site.lab.injecting(service="s3", operation="PutObject", match="/snapshots/000001/", **SLOW_DOWN):
            site.lab.scale(1)
            site.wait_stored(recovery.formed_key(1))
            site.write("before the first snapshot")
            revision = _revision(site)
            wait_until(lambda: is_archived(site.lab, 1, revision), WITHIN_S, "the last write in the log archive")
            kill_at_once(site.lab, site.instance)
        site.wait_serving(2)


def declared(stage: Stage) -> None:
    """A cluster with two declared clients starts, after its instance has said in a notice why it could not."""
    with stage.site(instances=0, settings={**SETTINGS, "tls": {"mode": "ca"}}) as site:
        declare(site.lab, app={"prefixes": ["/app/"]}, patroni={"prefixes": ["/service/"], "gateway": True})
        with site.lab.injecting(service="ec2", status=403, code="UnauthorizedOperation"):
            site.lab.scale(1)
            site.wait_stored("assembly/notices/")
        site.wait_serving(1)
        for client in ("app", "patroni"):
            wait_until(partial(published, site.lab, client), WITHIN_S, f"the files of {client}", every_s=1)
            site.wait_stored(f"clients/{client}/")


SCENES: dict[Callable[[Stage], None], str] = {
    life: "0.1.0",
    secured: "0.1.0",
    adopted: "0.2.0",
    rewritten: "0.3.0",
    moved: "0.3.0",
    revived: "0.8.0",
    replayed: "0.8.0",
    declared: "0.9.0",
}
"""Each scene, and the first release that can play it."""
