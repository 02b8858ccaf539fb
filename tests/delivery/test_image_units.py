"""The effects of the units on the booted image: at the first boot, beside other processes, and at a shutdown."""

import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest
import tomli_w

from lab.client import Lab
from tests.delivery.booted import Booted, booted, group_of_one, layered
from tests.delivery.lab_instance import configure, pid, serves
from tests.delivery.marks import ON_THE_IMAGE
from tests.delivery.paths import Debian
from tests.delivery.units import AGENT, ETCD, VOLUME
from tests.kit.lab.harness import wait_until
from tests.kit.lab.stored_chunks import read_chunks, wait_in_archive, written_in
from tests.kit.load import Writer

pytestmark = [*ON_THE_IMAGE, pytest.mark.tier("release")]

TIMER = "etcd-data-volume.timer"

NOTES_ITS_SCORE = """\
#!/bin/sh
echo "$(cat /proc/$$/oom_score_adj) $ETCD_DATA_DIR" >>/var/lib/etcd/scores
exec /usr/local/bin/real-etcd "$@"
"""
"""Takes the place of etcd's binary, because a scratch etcd may live too briefly to be found."""


def failed_units(machine: Booted) -> set[str]:
    """Return the image's units that have failed at any time."""
    return {each["UNIT"] for each in machine.journal("UNIT_RESULT=exit-code") if "etcd" in each["UNIT"]}


def test_user_data_that_names_no_volume_fails_the_unit_later(debian: Debian, tmp_path: Path) -> None:
    with layered(debian.image, tmp_path) as root, booted(root, "etcd-image-unnamed") as machine:
        assert (failed_units(machine), machine.show(AGENT, "ExecMainPID")) == (set(), "0")
        hurried = root / f"etc/systemd/system/{TIMER}.d/hurried.conf"
        hurried.parent.mkdir()
        hurried.write_text("[Timer]\nOnActiveSec=1s\n")
        machine.run("systemctl", "daemon-reload")
        wait_until(lambda: machine.show(VOLUME, "ActiveState") == "failed", 60, "the failure that the alert watches")


@pytest.fixture(scope="module")
def lab(debian: Debian, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with group_of_one(tmp_path_factory.mktemp(debian.target) / "lab") as lab:
        yield lab


@pytest.fixture(scope="module")
def launched(debian: Debian, lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Booted]:
    """The image after its first boot. As with cloud-init, the volume is named when the boot is over."""
    with layered(debian.image, tmp_path_factory.mktemp("image")) as root:
        configure(root, lab, lab.instances()[0])
        settings, etcd = root / "etc/etcd-asg-agent/config.toml", root / "usr/local/bin/etcd"
        settings.write_text(
            tomli_w.dumps(tomllib.loads(settings.read_text()) | {"snapshots": {"archive_interval": "5s"}})
        )
        etcd.rename(etcd.with_name("real-etcd"))
        etcd.write_text(NOTES_ITS_SCORE)
        etcd.chmod(0o755)
        with booted(root, "etcd-image-units") as machine:
            machine.run("sh", "-c", f"echo DEVICE=none >/etc/etcd-asg-agent/data-volume; systemctl restart {AGENT}")
            yield machine


@pytest.fixture
def machine(launched: Booted) -> Booted:
    wait_until(lambda: serves(launched), 90, "a cluster that serves")
    return launched


def test_a_healthy_first_boot_has_no_failed_unit(machine: Booted) -> None:
    assert failed_units(machine) == set()


def test_the_journal_calls_etcd_by_its_name(machine: Booted) -> None:
    assert {each["SYSLOG_IDENTIFIER"] for each in machine.journal(f"_SYSTEMD_UNIT={ETCD}")} == {"etcd"}


@pytest.mark.parametrize("weight", ["CPUWeight", "IOWeight"])
def test_the_weights_are_on_a_sibling_of_the_systems_slice(machine: Booted, weight: str) -> None:
    own = machine.show(ETCD, "Slice")
    assert machine.show(own, "Slice") == machine.show("system.slice", "Slice")
    assert machine.show(own, weight) == "1000"


def test_a_restore_tests_etcd_is_killed_first_and_alone(machine: Booted) -> None:
    def scores() -> set[int]:
        noted = machine.run("cat", "/var/lib/etcd/scores").stdout.splitlines()
        return {int(each.split()[0]) for each in noted if "/scratch/" in each}

    assert wait_until(scores, 120, "a restore test") == {1000}
    assert machine.show(AGENT, "OOMPolicy") == "continue"


def test_an_etcd_with_half_of_the_memory_is_killed_before_the_systems_services(machine: Booted) -> None:
    """The kernel adds the score to a process's share of the memory, in thousandths.

    This asks systemd, because a score below 0 needs CAP_SYS_RESOURCE, which some test machines withhold.
    """
    agent, etcd = (int(machine.show(each, "OOMScoreAdjust")) for each in (AGENT, ETCD))
    assert agent < etcd < 0 < etcd + 500


def test_the_agents_slice_has_protected_memory(machine: Booted) -> None:
    assert int(machine.show(machine.show(AGENT, "Slice"), "MemoryLow")) == 256 << 20


def test_needrestart_leaves_an_etcd_whose_binary_was_replaced(machine: Booted) -> None:
    before = pid(machine, ETCD)
    machine.run("sh", "-ec", "cd /usr/local/bin; cp real-etcd new; mv new real-etcd")
    done = machine.run("needrestart", "-l", "-r", "a", "-u", "NeedRestart::UI::stdio")
    assert ETCD in done.stdout + done.stderr, "it is still listed as outdated"
    assert pid(machine, ETCD) == before


def test_a_shutdown_ships_every_acknowledged_write(machine: Booted, lab: Lab) -> None:
    """Clients write for as long as etcd answers."""
    wait_in_archive(lab, 1)
    with Writer(lab, [lab.instances()[0].address]) as load:
        load.grows()
        machine.power_off()
    archived = written_in(read_chunks(lab, 1))
    machine.boot()
    assert [each.key for each in load.acknowledged if each.key not in archived] == []


def test_a_shutdown_does_not_wait_for_s3(machine: Booted, lab: Lab) -> None:
    wait_in_archive(lab, 1)
    with (
        lab.injecting(service="s3", operation="PutObject", hang=True),
        Writer(lab, [lab.instances()[0].address]) as load,
    ):
        load.grows()
        machine.power_off()
    machine.boot()
    assert "may lack the last writes" in machine.run("journalctl", "--boot=-1", f"--unit={AGENT}").stdout
    wait_until(lambda: serves(machine), 90, "a cluster that serves")
    wait_in_archive(lab, 1, load.revision)
