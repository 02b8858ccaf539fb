"""The IAM statements, settings, ports and reasons in docs/how-it-works/security.md match the code."""

import re

from agent.aws.permissions import PERMISSIONS, Scope, policy
from agent.model.decision.reasons import Reason
from agent.settings.schema import DECLARED
from tests.kit.checkout import ROOT

PAGE = (ROOT / "docs/how-it-works/security.md").read_text(encoding="utf-8")
NO_STATEMENTS = {"Terminated", "AmazonSSMManagedInstanceCore"}
MODULE = "".join(path.read_text(encoding="utf-8") for path in (ROOT / "terraform-example").rglob("*.tf"))


def test_the_page_names_exactly_the_statements_of_the_role() -> None:
    ours = {need.sid for need in PERMISSIONS}
    ours |= {each["Sid"] for each in policy(Scope("acme", "prod/", bucket_owner="123456789012"))["Statement"]}
    buckets = set(re.findall(r'[sS]id += "(\w+)"', MODULE))
    named = {each for each in re.findall(r"`([A-Z][A-Za-z]+)`", PAGE) if not each.startswith("Etcd")} - NO_STATEMENTS
    assert ours <= named, f"say what stolen credentials can do with {ours - named}"
    assert named <= ours | buckets, named - ours - buckets


def actions_in(file: str) -> set[str]:
    """Return the actions of a module's file, but not the one with which a service assumes the role."""
    text = (ROOT / "terraform-example/modules" / file).read_text(encoding="utf-8")
    lists = re.findall(r"\bAction += \[(.*?)\]", text, re.DOTALL)
    return set(re.findall(r'"(\w+:\w+)"', "".join(lists)))


def test_the_page_lists_exactly_the_actions_of_the_roles() -> None:
    rows: dict[str, set[str]] = {"always": set(), "optional": set()}
    for need in PERMISSIONS:
        when = re.sub(r"^with (.*)", r"with `\1`", need.only or ("optional" if need.informational else "always"))
        rows.setdefault(when, set()).update(need.actions)
    rows["with `volumes.kept`"] |= rows["with `autoscaling.replace_unhealthy`"]  # as in `Scope.has`
    rows["with the module's `session_manager`"] = actions_in("etcd-cluster/role.tf")
    rows["the role of a bucket copy's replication"] = actions_in("etcd-copy/replication.tf")

    table = "".join(f"| {when} | `{'`, `'.join(sorted(actions))}` |\n" for when, actions in rows.items())
    assert f"|---|---|\n{table}\n" in PAGE, f"the table must be:\n{table}"


def test_the_settings_exist() -> None:
    sections = {key.partition(".")[0] for key in DECLARED}
    named = {word for word in re.findall(r"`([a-z]+\.[a-z_]+)", PAGE) if word.partition(".")[0] in sections}
    assert named
    assert named <= set(DECLARED) | {"etcd.service", "etcd.env"}, named - set(DECLARED)


def test_the_reasons_and_alerts_exist() -> None:
    rules = (ROOT / "docs" / "alerts.yaml").read_text(encoding="utf-8")
    for alert in re.findall(r"`(Etcd\w+)`", PAGE):
        assert f"alert: {alert}\n" in rules
    quoted = set(re.findall(r"`([a-z]+(?:-[a-z]+)+)`", PAGE))
    assert {each.value for each in Reason} >= {
        each for each in quoted if not (ROOT / each).exists() and each != "reset-failed"
    }


def test_the_terraform_module_matches_the_page() -> None:
    for phrase in ("client_cidr_blocks", "metrics_cidr_blocks", "http_put_response_hop_limit = 1"):
        assert phrase in MODULE
    assert re.search(r'http_tokens += "required"', MODULE)
    for port in ("2379", "2380", "2381", "9379"):
        assert f"| {port}," in PAGE
        assert port in MODULE


def test_the_polkit_rule_matches_the_page() -> None:
    rule = (ROOT / "systemd" / "etcd-asg-agent.rules").read_text(encoding="utf-8")
    assert '["start", "stop", "reset-failed"]' in rule
    assert 'action.lookup("unit") == "etcd.service"' in rule
