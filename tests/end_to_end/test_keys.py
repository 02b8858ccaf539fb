"""Looking into snapshots and giving keys back, on instances that may do only what their role allows."""

import json
import re
import shlex
from base64 import b64encode
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from lab.client import Instance, Lab
from lab.etcd import members
from tests.kit.lab.cluster_bucket import ClusterBucket
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import a_follower, stop_agent, the_leader, wait_until, wait_whole
from tests.kit.lab.instance_role import denials
from tests.kit.lab.observation import CALM, ec2_listings
from tests.kit.lab.production import MakeProduction
from tests.kit.lab.recovery import PACE, TIMING_UNDER_LOAD, wait_recovered, wait_snapshot
from tests.kit.lab.shell import type_on
from tests.kit.manual.pages import Block, Blocks, by_section, runs

pytestmark = pytest.mark.lab

SNAPSHOTS = {"interval": "1h", "drill_interval": "0s"}
"""The agents take only a generation's first snapshot, so `latest` moves only when a test takes one."""
EXAMPLE_SNAPSHOT = "snapshots/000001/00000000000000000812-20261122T070000Z"
CONFIG = {"/config/app": "two\nlines", "/config/db": "postgres://db", "/config/flags": "old"}
PATIENT_S = 60.0


def start(make_lab: MakeLab, instances: int, **settings: dict[str, Any]) -> Lab:
    """Return a lab that enforces IAM, once it has its first snapshot."""
    lab = make_lab(instances=instances, enforces_iam=True, pace=PACE, settings={"snapshots": SNAPSHOTS, **settings})
    wait_snapshot(lab, 1)
    return lab


def change(lab: Lab, verb: str, **fields: str) -> int:
    """Send one write to the leader, and return the revision after it."""
    request = {name: b64encode(text.encode()).decode() for name, text in fields.items()}
    reply = members.ask(the_leader(lab).address, f"/v3/kv/{verb}", request, PATIENT_S, lab.tls) or {}
    assert "header" in reply, reply
    return int(reply["header"]["revision"])


def write(lab: Lab, pairs: dict[str, str]) -> None:
    for key, value in pairs.items():
        change(lab, "put", key=key, value=value)


def delete_config(lab: Lab) -> int:
    return change(lab, "deleterange", key="/config/", range_end="/config0")


def config_of(lab: Lab) -> dict[str, str] | None:
    return members.get_prefix(the_leader(lab).address, "/config/", PATIENT_S, lab.tls)


def output_of(lab: Lab, instance: Instance, *words: str) -> str:
    """Run a command that must succeed. Unlike `on_machine`, this needs no running agent."""
    return type_on(lab, instance.id, Block("", shlex.join(["etcd-asg-agent", *words])))


def take_snapshot(lab: Lab, instance: Instance) -> str:
    """Take a snapshot on an instance whose agent is stopped, and return its name."""
    output_of(lab, instance, "snapshot", "take")
    return str(ClusterBucket(lab).sound()[-1])


# ---- the page -------------------------------------------------------------------------------------------------------


@runs("keys.md")
def test_the_page_finds_what_fills_the_database_and_gives_a_prefix_back(
    make_production: MakeProduction, blocks: Blocks
) -> None:
    """The agent is stopped, so no task of it delays `snapshot take`, and every call to EC2 is a command's."""
    give_back, space, read = by_section(blocks)
    lab = make_production(instances=1).lab
    (instance,) = lab.instances()
    stop_agent(lab, instance)
    write(lab, {"/config/app": "first", "/config/db": CONFIG["/config/db"], "/config/gone": "x"})
    earlier = take_snapshot(lab, instance)
    change(lab, "deleterange", key="/config/gone")
    write(lab, CONFIG | {"/registry/pods/web": "p" * 1000} | {f"/registry/events/{n}": "e" * 5000 for n in range(3)})
    take_snapshot(lab, instance)

    check_space(lab, instance, space)
    check_reading(lab, instance, read.filled({EXAMPLE_SNAPSHOT: earlier}))
    check_giving_back(lab, instance, give_back)
    assert not denials(lab)


def check_space(lab: Lab, instance: Instance, block: Block) -> None:
    table, brace, rest = type_on(lab, instance.id, block).partition("{")
    assert re.search(r"\+4 +/registry/\n.*\+3 +/registry/events/\n.*\+1 +/registry/pods/\n.*\+3 +/config/\n", table)
    tree = json.loads(brace + rest)["tree"]
    rows = [(each["path"], each["keys"], each["growth_keys"], each["data_bytes"]) for each in tree["children"]]
    assert rows == [
        ("/registry/events/", 3, 3, 3 * (len("/registry/events/0") + 5000)),
        ("/registry/pods/", 1, 1, len("/registry/pods/web") + 1000),
    ]


def check_reading(lab: Lab, instance: Instance, block: Block) -> None:
    said = type_on(lab, instance.id, block)
    assert re.search(r"value +\$'two\\nlines'\n", said), said
    assert (instance.folder / "app.value").read_text() == CONFIG["/config/app"]
    exported = map(json.loads, (instance.folder / "config.jsonl").read_text().splitlines())
    assert [(each["key"], each["value"]) for each in exported] == sorted(CONFIG.items())
    assert re.findall(r"^(\w+) +/config/(\w+)", said, re.MULTILINE) == [
        ("changed", "app"),
        ("added", "flags"),
        ("deleted", "gone"),
    ]
    assert "1 added, 1 changed, 1 deleted, 1 rewritten" in said


def check_giving_back(lab: Lab, instance: Instance, block: Block) -> None:
    deleted_at = delete_config(lab)
    newer = {"/config/flags": "written after the deletion", "/config/new": "in no older snapshot"}
    write(lab, newer)
    *looking, writing = block.filled({"latest@949": f"latest@{deleted_at - 1}"}).commands

    said = type_on(lab, instance.id, replace(block, script="\n".join(looking)))
    taken = ClusterBucket(lab).sound()[-1]
    assert f"deleted at revision {deleted_at}; --from {taken}@{deleted_at - 1} has its last value" in said
    assert "To write: 2 keys" in said
    assert config_of(lab) == newer

    since = datetime.now(UTC)
    said = type_on(lab, instance.id, replace(block, script=writing), answers=["yes"])
    assert "2 of 2 keys written" in said
    assert config_of(lab) == CONFIG | newer
    assert f"at https://{instance.address}:2379" in said
    assert ec2_listings(lab, instance.id, since, datetime.now(UTC))


# ---- other clusters -------------------------------------------------------------------------------------------------


def test_keys_are_given_back_over_tls(make_lab: MakeLab, tmp_path: Path) -> None:
    """First with the instance's own certificate, then with an endpoint and the files of `tls issue` alone."""
    lab = start(make_lab, 3, **CALM, tls={"mode": "ca"})
    files = tmp_path / "app"
    output_of(lab, lab.instances()[0], "tls", "issue", "--client", "app", "--out", str(files))
    (record_of_client,) = denials(lab)  # the instance role may not write it
    assert "/clients/app/" in record_of_client
    lab.tls = members.ClientTls(files / "ca.crt", files / "app.crt", files / "app.key")
    wait_whole(lab, 3)
    follower = a_follower(lab)
    stop_agent(lab, follower)
    write(lab, CONFIG)
    wait_until(lambda: members.get_prefix(follower.address, "/config/", tls=lab.tls) == CONFIG, 60, "the follower")
    take_snapshot(lab, follower)

    elsewhere = [
        "--set=tls.mode=off",
        f"--endpoint=https://{follower.address}:2379",
        f"--cacert={files / 'ca.crt'}",
        f"--cert={files / 'app.crt'}",
        f"--key={files / 'app.key'}",
    ]
    for options in ([], elsewhere):
        delete_config(lab)
        said = output_of(lab, follower, "give-back", "--prefix=/config/", "--from=latest", "--yes", *options)
        assert " at https://" in said
        assert "3 of 3 keys written" in said
        assert config_of(lab) == CONFIG
    assert denials(lab) == [record_of_client]


@pytest.mark.every_line
def test_snapshots_of_both_generations_are_read_after_a_recovery(make_lab: MakeLab) -> None:
    """A restore raises the revision, and etcd notes that in a record without a key."""
    lab = start(make_lab, 1, timing=TIMING_UNDER_LOAD)
    (lost,) = lab.instances()
    stop_agent(lab, lost)
    write(lab, CONFIG)
    before = take_snapshot(lab, lost)
    delete_config(lab)
    take_snapshot(lab, lost)
    lab.terminate(lost.id)
    wait_recovered(lab, 2, size=1)
    wait_snapshot(lab, 2)
    instance = the_leader(lab)

    assert json.loads(output_of(lab, instance, "space", "--json"))["snapshot"].startswith("snapshots/000002/")
    changes = output_of(lab, instance, "snapshot", "diff", before, "latest", "--prefix=/config/")
    assert re.findall(r"^deleted +(\S+)", changes, re.MULTILINE) == list(CONFIG)
    output_of(lab, instance, "give-back", "--prefix=/config/", f"--from={before}", "--yes")
    assert config_of(lab) == CONFIG
