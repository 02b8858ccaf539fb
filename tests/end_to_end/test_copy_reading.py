"""An operator reads and tests the copy from their own machine, while the first region is gone."""

import json
import re
import shlex

import pytest

from agent.model.units import timestamp
from lab.spec import LabSpec
from tests.kit.lab.harness import wait_until, wait_whole
from tests.kit.lab.log_archive import SETTINGS, write_and_archive
from tests.kit.lab.recovery import PACE, keys, root, take_snapshot
from tests.kit.lab.stored_chunks import newest_chunk, wait_in_archive
from tests.kit.lab.two_sites import COPY_BUCKET, TwoSites, two_sites

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]


@pytest.fixture
def spec(etcd_binary) -> LabSpec:
    return LabSpec(instances=1, etcd=etcd_binary, settings=SETTINGS, pace=PACE)


def snapshot(sites: TwoSites, *words: str, exit_code: int = 0) -> str:
    """Run a verb on the copy. It may only read."""
    since = sites.new.last_call()
    done = sites.operator.run("snapshot", *words)
    assert done.returncode == exit_code, done.stdout + done.stderr
    calls = {each["operation"] for each in sites.new.calls(since)}
    assert all(each.startswith(("Get", "Head", "List", "Describe")) for each in calls), calls
    return done.stdout or done.stderr


def test_the_copy_is_listed_saved_and_tested_up_to_its_first_gap(tmp_path, spec):
    with two_sites(tmp_path, spec, instances=0) as sites:
        wait_whole(sites.old, 1, 120)
        whole = write_and_archive(sites.old, chunks=2).revision
        wait_until(lambda: keys(sites.old, "generations/settings/"), 60, "published settings")
        sites.replicator.catch_up()
        last = newest_chunk(sites.old, 1)
        reach = f"replays to revision {whole} (entry {last.indexes[-1]}), as of {timestamp(last.at)}"
        said = snapshot(sites, "drill", *sites.at_copy)
        assert re.fullmatch(rf"passed .*{re.escape(reach)} .*, where the copy ends\n", said)

        following = re.sub(r"\d{12}", lambda found: f"{int(found[0]) - 1:012d}", last.key)
        sites.replicator.holds_back = following.__eq__
        write_and_archive(sites.old, chunks=2)
        sites.replicator.catch_up()
        sites.vanish()

        (listed,) = json.loads(snapshot(sites, "list", "--json", *sites.at_copy))["snapshots"]
        assert listed["recovery_would_use"]
        assert snapshot(sites, "verify", "--all", *sites.at_copy).startswith(f"valid   {listed['name']}")
        saved = json.loads(snapshot(sites, "save", "state.db", "--at", str(whole), "--json", *sites.at_copy))
        assert (saved["revision"], saved["keys"]) == (whole, whole - 1)
        said = snapshot(sites, "drill", *sites.at_copy)
        assert re.fullmatch(rf"passed .*{re.escape(reach)} .*ends early: .*{following} is missing\n", said)

        sites.new.aws("s3").put_object(Bucket=COPY_BUCKET, Key=root(sites.old)[1] + following, Body=b"damage")
        assert re.match(rf"failed .*{following} is damaged", snapshot(sites, "drill", *sites.at_copy, exit_code=1))


def test_a_copy_without_the_records_and_settings_is_tested_with_the_settings_file(tmp_path, spec):
    with two_sites(tmp_path, spec, replicates=False, instances=0) as sites:
        wait_in_archive(sites.old, 1)
        wait_until(lambda: keys(sites.old, "generations/settings/"), 60, "published settings")
        sites.replicator.begin()
        write_and_archive(sites.old)
        (instance,) = sites.old.instances()
        take_snapshot(sites.old, instance)
        revision = write_and_archive(sites.old).revision
        sites.replicator.catch_up()
        sites.vanish()
        assert keys(sites.in_copy, "generations/000001.json") == []

        advice = re.search(r"--config .* add (--set \S+)\)", snapshot(sites, "drill", *sites.at_copy, exit_code=1))
        file = sites.operator.home / "config.toml"
        file.write_text(re.sub(r"data_root = .*", "", (instance.folder / "config.toml").read_text()))
        by_file = ("--config", str(file), *shlex.split(advice[1]), "--region", sites.new.region)
        assert "recovery would use this" in snapshot(sites, "list", *by_file)
        assert f"replays to revision {revision} " in snapshot(sites, "drill", *by_file)
        sites.operator.metadata.requests.clear()  # with a settings file, a command asks whether it is on an instance
