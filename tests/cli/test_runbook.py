"""`runbook` prints every entry and page that the agent, its units and its alerts name."""

import ast
import re

import pytest

from agent.cli.main import main
from agent.cli.runbook.command import names
from agent.model.decision.reasons import Blocker, Reason
from agent.model.known import UnknownReason
from tests.kit.checkout import ROOT
from tests.kit.manual.pages import MANUAL

ALERTS = (ROOT / "docs/alerts.yaml").read_text()
Capture = pytest.CaptureFixture[str]


def printed(capsys: Capture, *entry: str) -> str:
    code = main(["runbook", *entry])
    out, err = capsys.readouterr()
    assert (code, err) == (0, "")
    return out


def test_every_alert_reason_and_blocker_has_an_entry(capsys: Capture) -> None:
    alerts = re.findall(r"- alert: (\w+)", ALERTS)
    assert len(alerts) > 20
    listed = printed(capsys).split()
    unknown = [f"unknown-{each}" for each in UnknownReason if each is not UnknownReason.NOT_ASKED]
    for name in (*alerts, *Reason, *(f"waiting-{each}" for each in Blocker), *unknown):
        entry = printed(capsys, name)
        assert f"`{name}`" in entry
        assert len(re.findall(r"^-+$", entry, re.MULTILINE)) == 1, "one entry, not its whole group"
        assert name in listed


def test_the_list_ends_with_the_command_that_prints_the_first_page(capsys: Capture) -> None:
    last_line = printed(capsys).splitlines()[-1]
    assert printed(capsys, last_line.partition("etcd-asg-agent runbook ")[2]).startswith("On call\n")


def agents_strings() -> list[str]:
    """Return the string constants of the agent, docstrings included: some are help texts."""
    modules = (ROOT / "agent").rglob("*.py")
    nodes = (node for path in modules for node in ast.walk(ast.parse(path.read_text())))
    return [node.value for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str)]


def test_every_page_that_a_message_names_can_be_printed(capsys: Capture) -> None:
    """An anchor that ends in a variable is left out, because the test above has all its values."""
    strings = agents_strings()
    pointers = set(
        re.findall(r"\bdocs/[\w/-]+\.(?:md|yaml|json)(?:#[\w-]*\w(?![\w-]))?", "\n".join((*strings, ALERTS)))
    )
    assert {"docs/tasks/tls.md", "docs/operate.md#etcdagentexceptions"} <= pointers
    for pointer in pointers:
        assert printed(capsys, pointer)
    assert [each for each in strings if "packer/install-etcd" in each] == [], "installed as install-etcd"


@pytest.mark.parametrize(
    ("given", "title"),
    [
        ("docs/operate.md#disk-full", "A disk is full"),
        ("runbook=docs/operate.md#disk-full", "A disk is full"),
        ('runbook="docs/operate.md#disk-full"', "A disk is full"),
        ("(docs/operate.md#disk-full).", "A disk is full"),
        ("No member serves. See docs/operate.md#etcdnoquorum", "No quorum"),
        ("/my files/docs/get-started/concepts.md", "Concepts"),
        ("#disk-full", "A disk is full"),
        ("DISK_FULL", "A disk is full"),
        ("etcdnoquorum", "No quorum"),
        ("http://10.0.0.1:9379/runbook#etcdnoquorum", "No quorum"),
        ("https://git.example/etcd/blob/main/docs/operate.md#etcdnoquorum", "No quorum"),
        ("quorum", "No quorum"),
        ("denied", "S3 or another service has denied a call"),
        ("when-it-calls-a-human", "An alert with many causes"),
        ("http://10.0.0.1:9379/runbook", "Runbook"),
        ("concepts", "Concepts"),
        ("docs/tasks/everyday.md#hold", "Hold"),
    ],
)
def test_an_entry_is_found_as_it_was_copied(given: str, title: str, capsys: Capture) -> None:
    assert printed(capsys, given).startswith(f"{title}\n")


def test_an_entry_ends_before_the_next_and_has_no_markup(capsys: Capture) -> None:
    entry = printed(capsys, "disk-full")
    assert len(re.findall(r"^-+$", entry, re.MULTILINE)) == 1
    assert not re.search(r"```|\*\*|\]\(|\0", entry)
    assert "\n    df -h " in entry


def test_every_page_is_printed_with_all_its_code(capsys: Capture) -> None:
    """Code is in paragraphs, lists, tables and headings, so none of these is dropped."""
    for page in MANUAL.values():
        assert page.stem in names()
        text = printed(capsys, page.stem)
        source = re.sub(r"<!--.*-->|\]\(.*?\)", "", page.read_text())
        assert [word for word in re.findall(r"`([\w.-]+)`", source) if word not in text] == [], page.name


def test_the_alerts_are_printed_unchanged(capsys: Capture) -> None:
    assert printed(capsys, "alerts.yaml") == ALERTS


@pytest.mark.parametrize(
    ("given", "said"),
    [
        ("disk-ful", "Did you mean 'disk-full'?"),
        ("EtcdNoQorum", "Did you mean 'etcdnoquorum'?"),
        ("tls.md#clents", "tls.md has no entry 'clents'. Did you mean 'clients'?"),
        ("operate.md#deleted", "has no entry"),
        ("../README.md", "has no entry"),
        ("zz\nzz", "has no entry 'zz\\nzz'. `etcd-asg-agent runbook` lists"),
    ],
)
def test_an_unknown_entry_is_one_line_with_a_suggestion(given: str, said: str, capsys: Capture) -> None:
    assert main(["runbook", given]) == 2
    out, err = capsys.readouterr()
    assert (out, err.count("\n")) == ("", 1)
    assert said in err


@pytest.mark.parametrize(
    ("given", "best"),
    [
        (["NOSPACE"], "database-full"),
        (["memberID:1380365 alarm:NOSPACE"], "database-full"),
        (["deleted"], "give-back"),
        (["namespace", "deletion"], "give-back"),
        (["Error:", "etcdserver:", "mvcc:", "database", "space", "exceeded"], "The database is full"),
        (['{"caller":"v3/retry.go:62","error":"rpc error: desc = etcdserver: request timed out"}'], "etcd is slow"),
        (["panic: tocommit(45) is out of range [lastIndex(0)]"], "rolled back"),
        (["no space left on device: /var/lib/etcd/tls"], "A disk is full"),
        (["error reading server preface: remote error: tls: expired certificate"], "A client's certificate expires"),
        (["[FIRING:1] EtcdNoQuorum prod"], "No quorum"),
        (["no leader"], "No quorum"),
        (["no leader"], "First step: run `status`"),
        (["CA", "expired"], "The CA expires"),
        (["S3 down"], "S3 is down"),
        (["my disk is full"], "A disk is full"),
        (["load balancer"], "The load balancer reaches no member"),
        (["CommonName of client sending a request against gateway will be ignored"], "#clients-of-the-http-gateway"),
    ],
)
def test_words_and_pasted_errors_find_their_entries(given: list[str], best: str, capsys: Capture) -> None:
    assert best in printed(capsys, *given).partition("\n\n")[0]


@pytest.mark.parametrize("name", ["quarantine", "disk-full", "docs/tasks/tls"])
def test_a_slash_at_the_end_changes_nothing(name: str, capsys: Capture) -> None:
    assert printed(capsys, f"{name}/") == printed(capsys, name)


@pytest.mark.parametrize(
    ("given", "best"),
    [
        ("s3 denied", "s3-or-another-service-has-denied-a-call"),
        ("S3 403 Forbidden", "s3-or-another-service-has-denied-a-call"),  # synonyms
        ("AMI", "image.md"),
        ("patch OS", "change.md#patch-the-os"),
        ("how do I change the instance type", "change.md#change-the-instance-type"),
        ("upgrade etcd", "upgrade.md#upgrade-etcd"),
        ("add a node", "change.md#add-or-remove-members"),
        ("delete the cluster", "remove.md#4-destroy-the-cluster"),
        ("keys deleted by mistake", "on-call.md#7-keys-were-deleted-by-mistake"),
        ("k8s", "kubernetes.md"),
        ("raise quota", "the-database-is-full"),  # the runbook, although a task page has both words too
    ],
)
def test_a_search_names_the_best_section_as_the_command_can_print_it(given: str, best: str, capsys: Capture) -> None:
    assert found_in(capsys, given)[0] == best
    assert printed(capsys, best)


def found_in(capsys: Capture, given: str) -> list[str]:
    return printed(capsys, given).partition("Found in:")[2].partition("To print one")[0].split()


def test_task_pages_do_not_crowd_out_the_runbooks_entries(capsys: Capture) -> None:
    found = found_in(capsys, "AMI")
    assert "the-group-launches-no-instance" in found
    assert [name for name in found[:5] if ".md" not in name]
