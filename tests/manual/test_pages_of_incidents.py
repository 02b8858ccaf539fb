"""Each outage opens one page that names its cause, and no failure resolves a page by ending the scrape."""

import os
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from tests.kit.alertmanager import ALERTMANAGER
from tests.kit.checkout import ROOT
from tests.kit.manual.pages import Blocks, runs
from tests.kit.prometheus import block, needs, program
from tests.kit.releases import LAST_RELEASE
from tests.manual.incidents import DOWN, GONE, Change, Delivered, Incident, Timeline, alertmanager, deliver, timeline

pytestmark = [pytest.mark.tier("release"), pytest.mark.timeout(600), needs("promtool"), needs(ALERTMANAGER)]

DOCS = ROOT / "docs"


def needing(reason: str) -> dict[str, int]:
    return {f'needs_human_reason{{reason="{reason}"}}': 1}


NO_LEADER = {"agent": {"has_leader": 0}, "etcd": {"etcd_server_has_leader": 0}}
EXPIRY = "certificate_expiry_timestamp_seconds"
LOST_QUORUM = [Change(8, **NO_LEADER), Change(8, agent={"recovery_blockers": 1})]
VANISHED = [Change(8, agent=GONE, etcd=GONE)]
EXPIRED = [Change(6, agent={EXPIRY: 8 * 60}), Change(8, agent=DOWN)]
TLS_FAILS = {'tls_failing{port="client"}': 1, 'tls_failing{port="peer"}': 1}

OUTAGES = {
    "a lost quorum": (LOST_QUORUM, "EtcdNoQuorum prod"),
    "a lost quorum with nothing to restore": (
        [*LOST_QUORUM, Change(12, agent={"recovery_proven_lost": 1, **needing("nothing-to-restore")})],
        "EtcdNoQuorum prod",
    ),
    "most members crash": (
        [Change(8, **NO_LEADER), Change(8, "ab", agent=needing("etcd-crashes"), etcd=DOWN)],
        "EtcdNoQuorum prod",
    ),
    "the last member ends too": ([*LOST_QUORUM, Change(13, agent=GONE, etcd=GONE)], "EtcdNoQuorum prod"),
    "a vanished cluster": (VANISHED, "EtcdClusterGone prod"),
    "all instances hang": ([Change(8, agent=DOWN, etcd=DOWN)], "EtcdClusterGone prod"),
    "a full database": (
        [Change(8, agent={'problem{problem="database-full"}': 1}), Change(8, "a", agent=needing("database-full"))],
        "EtcdDatabaseFull prod",
    ),
    "corrupt data": ([Change(8, agent=needing("corruption"))], "EtcdAgentNeedsHuman prod corruption"),
    "full disks": ([Change(8, agent={"disk_free_bytes": 10e6})], "EtcdDisksFull prod"),
    "full disks end etcd, and then the agents": (
        [
            Change(8, "ab", agent={"disk_free_bytes": 0, **needing("disk-full")}, etcd=DOWN),
            Change(9, **NO_LEADER),
            Change(12, "ab", agent=DOWN),
        ],
        "EtcdDisksFull prod",
    ),
    "expired certificates end the scrape": (EXPIRED, "EtcdCertificatesExpired prod"),
    "one expired certificate ends its scrape": (
        [replace(each, instances="a") for each in EXPIRED],
        "EtcdCertificatesExpired prod",
    ),
    "expired certificates without http.tls": ([EXPIRED[0], Change(8, agent=TLS_FAILS)], "EtcdCertificatesExpired prod"),
    "invalid certificates": ([Change(8, agent=TLS_FAILS)], "EtcdClientTlsFails prod"),
    "no new connections": ([Change(8, agent={'problem{problem="new-clients-fail"}': 1})], "EtcdNewClientsFail prod"),
    "invalid certificates end the scrape": ([Change(8, agent=DOWN)], "EtcdAgentsAbsent prod"),
}
RISKS = {
    "vanished backups": (Change(0, agent={"backups_vanished": 1}), "EtcdBackupsVanished prod"),
    "a failed restore test": (Change(0, agent={'drill_last_result{result="failed"}': 1}), "EtcdDrillFailed prod"),
    "a member that differs": (Change(0, agent={'problem{problem="EtcdMemberDiffers"}': 1}), "EtcdMemberDiffers prod"),
    "a failed disk": (Change(0, "c", agent=needing("disk-fails")), "EtcdAgentNeedsHuman prod disk-fails"),
    "one full disk": (Change(0, "c", agent={"disk_free_bytes": 10e6}), "EtcdDiskAboutToFill prod"),
    "one member's handshakes": (Change(0, "c", agent={'tls_failing{port="client"}': 1}), "EtcdClientTlsFails prod"),
    "absent agents": (Change(0, agent=DOWN), "EtcdAgentsAbsent prod"),
}
BESIDE_A_RISK = [
    *(("vanished backups", outage) for outage in OUTAGES),
    *((risk, "a lost quorum") for risk in RISKS if risk != "vanished backups"),
    ("a failed restore test", "expired certificates end the scrape"),
    ("a failed disk", "expired certificates end the scrape"),
]
INCIDENTS = {
    **{name: Incident(changes) for name, (changes, _) in OUTAGES.items()},
    **{f"{risk}, then {outage}": Incident([RISKS[risk][0], *OUTAGES[outage][0]]) for risk, outage in BESIDE_A_RISK},
    "the only cluster vanishes": Incident(VANISHED, ["prod"]),
    "the only cluster's certificates expire": Incident(EXPIRED, ["prod"]),
    "the only cluster's agents end": Incident([Change(8, agent=DOWN)], ["prod"]),
    "an announced expiry": Incident([Change(0, agent={EXPIRY: 16 * 60}), Change(16, agent=DOWN)]),
    "a vanished cluster returns": Incident(
        [*VANISHED, Change(16, agent=DOWN, etcd={"up": 1}), Change(17, agent={"up": 1})]
    ),
    "a cluster vanishes, and then the other's agents": Incident([*VANISHED, Change(14, agent=DOWN, cluster="staging")]),
    "a rolling restart and a replacement": Incident(
        [
            *(Change(minute, name, DOWN, DOWN) for minute, name in ((2, "a"), (6, "b"))),
            *(Change(minute, name, {"up": 1}, {"up": 1}) for minute, name in ((5, "a"), (9, "b"))),
            Change(10, "c", GONE, GONE),
        ]
    ),
}


def timelines_of(docs: Path, folder: Path) -> dict[str, Timeline]:
    return {name: timeline(incident, docs / "alerts.yaml", folder) for name, incident in INCIDENTS.items()}


def delivered_by(docs: Path, timelines: dict[str, Timeline], folder: Path) -> dict[str, Delivered]:
    with alertmanager(docs / "alertmanager.yaml", folder) as notified:
        return deliver(timelines, notified)


@pytest.fixture(scope="module")
def timelines(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Timeline]:
    return timelines_of(DOCS, tmp_path_factory.mktemp("rules"))


@pytest.fixture(scope="module")
def delivered(timelines: dict[str, Timeline], tmp_path_factory: pytest.TempPathFactory) -> dict[str, Delivered]:
    return delivered_by(DOCS, timelines, tmp_path_factory.mktemp("alertmanager"))


@pytest.fixture
def released(tmp_path: Path) -> Path:
    LAST_RELEASE.check_out(tmp_path, "docs")
    return tmp_path / "docs"


@pytest.mark.parametrize("outage", OUTAGES)
def test_an_outage_pages_once_and_stays_open(delivered: dict[str, Delivered], outage: str) -> None:
    assert delivered[outage].opened == [{OUTAGES[outage][1]}]
    assert delivered[outage].resolved == []


@pytest.mark.parametrize(("risk", "outage"), BESIDE_A_RISK)
def test_an_outage_opens_a_page_beside_a_risk_and_resolves_none(
    delivered: dict[str, Delivered], risk: str, outage: str
) -> None:
    both = delivered[f"{risk}, then {outage}"]
    assert both.opened == [{RISKS[risk][1]}, {OUTAGES[outage][1]}]
    assert both.resolved == []


@pytest.mark.parametrize(
    ("incident", "pages"),
    [
        ("the only cluster vanishes", ["EtcdClusterGone"]),
        ("the only cluster's certificates expire", ["EtcdCertificatesExpired prod"]),
        ("the only cluster's agents end", ["EtcdAgentsAbsent"]),
        ("an announced expiry", ["EtcdCertificateExpires prod", "EtcdCertificatesExpired prod"]),
    ],
)
def test_a_page_stays_open_without_a_scrape(delivered: dict[str, Delivered], incident: str, pages: list[str]) -> None:
    assert delivered[incident].opened == [{each} for each in pages]
    assert delivered[incident].resolved == []


def test_a_vanished_cluster_hides_no_other(delivered: dict[str, Delivered]) -> None:
    both = delivered["a cluster vanishes, and then the other's agents"]
    assert {"EtcdAgentsAbsent staging"} in both.opened
    assert both.resolved == []


def test_a_return_resolves_the_page_and_opens_no_other(delivered: dict[str, Delivered]) -> None:
    assert delivered["a vanished cluster returns"].pages == [[{"EtcdClusterGone prod"}, set()]]


def test_planned_work_notifies_no_one(delivered: dict[str, Delivered]) -> None:
    assert delivered["a rolling restart and a replacement"] == Delivered([], set())


def test_the_released_alertmanager_delivers_as_before(
    released: Path, timelines: dict[str, Timeline], tmp_path_factory: pytest.TempPathFactory
) -> None:
    """A user who loads only the new rules loses no alert, and gets no further page for an incident."""
    old_timelines = timelines_of(released, tmp_path_factory.mktemp("rules"))
    before = delivered_by(released, old_timelines, tmp_path_factory.mktemp("before"))
    now = delivered_by(released, timelines, tmp_path_factory.mktemp("now"))

    def paged(delivered: Delivered) -> set[str]:
        return {alert for page in delivered.pages for update in page for alert in update}

    for name in INCIDENTS:
        for minute, alerts in enumerate(old_timelines[name]):
            assert alerts <= timelines[name][minute], (name, minute)
        assert paged(before[name]) <= paged(now[name]), name
        assert before[name].warnings <= now[name].warnings, name
        assert len(now[name].pages) <= max(1, len(before[name].pages)), name


def test_the_released_scrape_configuration_is_the_one_that_the_tests_run(released: Path) -> None:
    page = (released / "tasks/monitoring.md").read_text(encoding="utf-8")
    assert block("scrape_configs", page) == block("scrape_configs")


@runs("monitoring.md#planned-absence")
@needs("amtool")
def test_a_silence_covers_a_planned_absence_of_only_that_cluster(
    blocks: Blocks, timelines: dict[str, Timeline], tmp_path: Path
) -> None:
    (silence,) = blocks
    only, beside = "the only cluster vanishes", "a cluster vanishes, and then the other's agents"
    environment = {"PATH": os.pathsep.join([str(Path(program("amtool")).parent), os.defpath]), "HOME": str(tmp_path)}
    for incident, job in ((beside, '"prod"'), (only, '"prod|"')):
        (tmp_path / job).mkdir()
        with alertmanager(DOCS / "alertmanager.yaml", tmp_path / job) as notified:
            script = silence.filled({"localhost:9093": notified.address, '"prod"': job}).script
            subprocess.run(["sh", "-c", script], env=environment, check=True)
            opened = deliver({incident: timelines[incident]}, notified)[incident].opened
        assert ({"EtcdAgentsAbsent staging"} in opened) == (incident == beside)
        assert not [alert for page in opened for alert in page if "prod" in alert or incident == only]
