"""docs/alerts.yaml uses only exposed metrics, links to the runbook, and matches the CloudWatch alarms."""

import re
import subprocess
from functools import cache
from itertools import product
from typing import Any

import pytest
import yaml  # type: ignore[import-untyped]
from prometheus_client.parser import text_string_to_metric_families

from agent.model.decision.reasons import Blocker, Reason
from agent.model.known import UnknownReason
from agent.summary.problem_kinds import Kind
from agent.telemetry.gauges import SUMMARY_GAUGES
from agent.telemetry.metrics import Metrics
from tests.kit.checkout import ROOT
from tests.kit.manual.runbook_page import DESCRIBED
from tests.kit.prometheus import PAGE as MONITORING
from tests.kit.prometheus import needs, program

ALERTS = ROOT / "docs" / "alerts.yaml"
ALARMS = ROOT / "terraform-example" / "modules" / "etcd-cluster" / "alarms.tf"
GROUP: list[dict[str, Any]] = yaml.safe_load(ALERTS.read_text(encoding="utf-8"))["groups"][0]["rules"]
ALERTMANAGER = yaml.safe_load(ALERTS.with_name("alertmanager.yaml").read_text(encoding="utf-8"))
RULES = [each for each in GROUP if "alert" in each]
NAMES = {name.lower() for name in DESCRIBED}

LABEL = r"\{\{ \$labels\.(\w+) \}\}"

every_rule = pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule["alert"])


@cache
def exposed() -> dict[str, dict[str, set[str]]]:
    """Return each metric's labels and their values, after one event for the metrics that start without a series."""
    metrics = Metrics(version="0", rules=[], blockers=[each.value for each in Blocker])
    for why in UnknownReason:
        metrics.unknown_read("s3", why.value)
        metrics.aws_call("s3", "GetObject", why.value, 0.1)
    for row in SUMMARY_GAUGES:
        metrics.set_gauge(row, {"none": 1} if () in row.labels.values() else None)
    found: dict[str, dict[str, set[str]]] = {}
    for family in text_string_to_metric_families(metrics.exposition()[0].decode()):
        for sample in family.samples:
            labels = found.setdefault(sample.name, {})
            for label, value in sample.labels.items():
                labels.setdefault(label, set()).add(value)
    found["etcd_asg_agent_problem"]["problem"] = {each.label for each in Kind if each.label}
    return found


@pytest.mark.parametrize("rule", GROUP[1:], ids=lambda rule: rule.get("alert") or rule["record"])
def test_rule_uses_only_exposed_metrics_and_labels(rule: dict[str, Any]) -> None:
    there, expression = exposed(), str(rule["expr"])
    named = re.findall(r"(etcd_asg_agent_\w+)(?:\{([^}]*)\})?", expression)
    assert named or re.search(r'job=~"\.\+-etcd"|:etcd_', expression)
    assert set(re.findall(r"\w+:etcd_\w+:\w+", expression)) <= {
        each.get("record") for each in GROUP[: GROUP.index(rule)]
    }
    for name, matchers in named:
        assert name in there
        for label, operator, wanted in re.findall(r'(\w+)(=~|!~|!=|=)"([^"]*)"', matchers):
            values = wanted.split("|") if "~" in operator else [wanted]
            assert set(values) <= there[name][label], (name, label, values)


@every_rule
def test_rule_is_complete(rule: dict[str, Any]) -> None:
    assert rule["labels"]["severity"] in ("critical", "warning")
    assert all(rule["annotations"][each].endswith(".") for each in ("summary", "description", "impact", "first_step"))
    assert re.fullmatch(r"(?:\d+[smh])?", rule.get("for", ""))


@every_rule
def test_rule_links_to_a_runbook_entry(rule: dict[str, Any]) -> None:
    page, _, anchor = rule["annotations"]["runbook"].partition("#")
    assert page == "docs/operate.md"
    for each in anchors(anchor, str(rule["expr"])):
        assert each in NAMES, each


@every_rule
def test_runbook_url_has_the_common_address_and_the_same_entry(rule: dict[str, Any]) -> None:
    """promtool expands the address in a few rules, so all must have the same."""
    address = RULES[0]["annotations"]["runbook_url"].partition("#")[0]
    assert rule["annotations"]["runbook_url"] == rule["annotations"]["runbook"].replace("docs/operate.md", address)


@every_rule
def test_first_step_is_the_runbooks_and_shows_the_cause(rule: dict[str, Any]) -> None:
    """`doctor` makes its own calls as root, and misses the agent's. The other two change what they should show."""
    step = rule["annotations"]["first_step"]
    assert not re.search("doctor|systemctl restart|--mark", step)
    described = DESCRIBED[rule["alert"]]
    own_steps = [line for line in described.entry.splitlines() if f"`{rule['alert']}`" in line]
    for command in re.findall(r"`(?:etcd-asg-agent )?(.+?)`", step)[:1]:
        assert re.search(rf"[`\n]{re.escape(command)}[`\n]", "".join((described.first_step, *own_steps)))


@pytest.mark.parametrize("alert", ["EtcdDrillFailed", "EtcdNoSnapshot", "EtcdSnapshotOld"])
def test_a_failed_backup_is_not_repeated_before_its_cause_is_read(alert: str) -> None:
    """The operator's try has other rights or a newer snapshot, so it may pass, which ends the alert."""
    (rule,) = (each for each in RULES if each["alert"] == alert)
    first_command = rule["annotations"]["first_step"].split("`")[1]
    assert "snapshot" not in first_command


def page_of(**labels: str) -> str:
    """Return the page that alertmanager.yaml makes of a critical alert, by its name in monitoring.md."""
    (pages,) = ALERTMANAGER["route"]["routes"][0]["routes"]
    for name, route in zip(("outage", "connections", "its own"), pages["routes"], strict=True):
        if all(is_matched(matcher, labels) for matcher in route["matchers"]):
            return name
    return "risk"


def is_matched(matcher: str, labels: dict[str, str]) -> bool:
    ((label, pattern),) = re.findall(r'^(\w+) =~? "(.*)"$', matcher)
    return bool(re.fullmatch(pattern, labels.get(label, "")))


def test_the_monitoring_page_lists_each_critical_alert_with_its_page() -> None:
    rows = re.findall(
        r"^\| (.+?) \|(.*)", MONITORING.partition("| incident | when |")[2].partition("\n\n")[0], re.MULTILINE
    )
    listed = {alert: page for page, row in rows for alert in re.findall(r"`(Etcd\w+)`", row)}
    critical = [rule["alert"] for rule in RULES if rule["labels"]["severity"] == "critical"]
    routed = {alert: page_of(alertname=alert) for alert in critical}
    assert listed == routed | {"EtcdAgentNeedsHuman": "by its `reason`"}
    assert page_of(alertname="EtcdDatabaseFull", reason=Blocker.MAINTENANCE) == "outage"


def test_each_reason_is_an_outage_or_a_members_fault_or_never_inhibited() -> None:
    """A new reason needs one of the three. A member's fault is a risk, and part of the outage if the quorum is lost."""
    of_data_or_setup = {
        *(Reason.UNSOUND_BUCKET, Reason.MALFORMED_RECORD, Reason.SHARED_BUCKET, Reason.BUCKET_BEHIND_DISK),
        *(Reason.RECORDS_MISSING, Reason.CLUSTER_ELSEWHERE, Reason.UNCOUNTED_CAPACITY, Reason.CORRUPTING_VERSION),
        *(Reason.NO_AUTHORITY, Reason.NO_TLS_MODE),
    }
    outages = [reason for reason in Reason if page_of(alertname="EtcdAgentNeedsHuman", reason=reason) == "outage"]
    targets = (each["target_matchers"] for each in ALERTMANAGER["inhibit_rules"])
    (inhibited,) = (matchers[1] for matchers in targets if matchers[0] == 'alertname = "EtcdAgentNeedsHuman"')
    of_members = [reason for reason in Reason if is_matched(inhibited, {"reason": reason})]
    assert sorted([*outages, *of_members, *of_data_or_setup]) == sorted(Reason)


def anchors(template: str, expression: str) -> list[str]:
    """Expand the template for every possible value of its labels."""
    why = [each.value for each in UnknownReason if each is not UnknownReason.NOT_ASKED]
    reasons = [each.value for each in (Blocker if "blocked" in expression else Reason)]
    values = {"reason": reasons, "ignorance": why, "result": ["denied", "ours"]}
    labels = re.findall(LABEL, template)
    chosen = product(*(values[each] for each in labels))
    return [re.sub(LABEL, "{}", template).format(*each) for each in chosen]


def test_runbook_and_rules_have_the_same_alerts() -> None:
    described = {each for each in DESCRIBED if each.startswith("Etcd")}
    assert described == {rule["alert"] for rule in RULES}
    assert len(described) == len(RULES), "duplicate alert name"


def test_every_wait_has_an_alert() -> None:
    """The alert for a hold uses its own metric."""
    waited = re.findall(r'etcd_asg_agent_blocked\{reason=~?"([^"]*)"\} == 1', ALERTS.read_text(encoding="utf-8"))
    named = [reason for each in waited for reason in each.split("|")]
    assert sorted(named) == sorted(each.value for each in Blocker if each is not Blocker.HOLD)


def test_cloudwatch_alarms_have_the_same_delay_and_entry() -> None:
    alarms = re.findall(
        r"^    ([a-z-]+) = \{\n(.*?)^    \}", ALARMS.read_text(encoding="utf-8"), re.MULTILINE | re.DOTALL
    )
    minutes = {name: int(re.findall(r"minutes += (\d+)", body)[0]) for name, body in alarms}
    entry = {name: re.findall(r"docs/operate\.md#[a-z-]+", body) for name, body in alarms}
    ours = {each["annotations"]["cloudwatch"]: each for each in RULES if "cloudwatch" in each["annotations"]}
    assert set(ours) == set(minutes)
    for name, rule in ours.items():
        assert rule["for"] == f"{minutes[name]}m"
        assert entry[name] == [f"docs/operate.md#{rule['alert'].lower()}"]


def matched(matchers: list[str]) -> set[str]:
    """Return the alerts that an inhibition's first matcher names. Each of its alternatives must be one."""
    (pattern,) = re.findall(r'^alertname =~? "(.+)"$', matchers[0])
    found = {each["alert"] for each in RULES if re.fullmatch(pattern, each["alert"])}
    assert len(found) == pattern.count("|") + 1, pattern
    return found


def test_no_inhibition_crosses_clusters_or_hides_lost_data_or_backups() -> None:
    about_data = re.compile("Generation|Snapshot|Archive|Drill|Backups|Copy|Tasks|Denied|Problem")
    for each in ALERTMANAGER["inhibit_rules"]:
        targets = matched(each["target_matchers"])
        assert matched(each["source_matchers"])
        assert {"job", "etcd_site"} <= set(each["equal"])
        assert not list(filter(about_data.search, targets))
        if targets & {"EtcdAgentNeedsHuman", "EtcdAgentBlocked", "EtcdAgentCannotTell"}:
            assert len(each["target_matchers"]) > 1, "some of their reasons are about data"


@pytest.mark.tier("push")
@needs("promtool")
@pytest.mark.parametrize(
    "words",
    [
        ("check", "rules", "docs/alerts.yaml"),
        ("test", "rules", "tests/manual/alerts.promtool.yaml"),
        ("test", "rules", "tests/manual/alerts_of_clients.promtool.yaml"),
        ("test", "rules", "tests/manual/alerts_of_etcd.promtool.yaml"),
        ("test", "rules", "tests/manual/alerts_over_days.promtool.yaml"),
    ],
)
def test_promtool_accepts_the_rules(words: tuple[str, ...]) -> None:
    done = subprocess.run(
        [program("promtool"), *words], cwd=ROOT, capture_output=True, text=True, check=False, timeout=280
    )
    assert done.returncode == 0, done.stdout + done.stderr
