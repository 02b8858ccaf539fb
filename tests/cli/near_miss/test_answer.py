"""A command line that nearly parses gets the usage of the command meant, and the line that would."""

from __future__ import annotations

import pytest

from agent.cli.main import parse
from agent.cli.near_miss.vocabulary import CONSENTS

PROGRAM = "etcd-asg-agent"


@pytest.fixture
def answer(capsys):
    """Return what a line prints, and the lines that it suggests. It must run nothing, and exit with 2."""

    def answer(line):
        with pytest.raises(SystemExit) as ended:
            parse(line.split(), owns_process=False)
        out, err = capsys.readouterr()
        assert (ended.value.code, out) == (2, "")
        return err, [each.removeprefix(f"  {PROGRAM} ") for each in err.splitlines() if each.startswith(f"  {PROGRAM}")]

    return answer


CORRECTED = {
    # an operand where an option is wanted
    "status prod": "status --cluster prod",
    "status prod eu-west-1": "status --cluster prod --region eu-west-1",
    "config check FILE": "config check --config FILE",
    "switchover i-0abc123": "switchover --to i-0abc123",
    "recover backup.db": "recover --from backup.db --dry-run",
    "recover prod": "recover --cluster prod --dry-run",
    "recover --cluster prod latest": "recover --cluster prod --from latest --dry-run",
    "recover i-0abc123": "recover --exclude i-0abc123 --dry-run",
    "upgrade 3.6": "upgrade plan --to 3.6",
    "hold off prod": "hold off --cluster prod",
    "history 2h": "history --since 2h",
    "iam-policy operator": "iam-policy --for operator",
    "hold on moving the volumes": "hold on --why 'moving the volumes'",
    "tls issue app": "tls issue --client app --out DIR",
    "adopt finish": "adopt --finish --dry-run",
    # more words than the option takes
    "recover --exclude i-0aa i-0bb": "recover --exclude i-0aa --exclude i-0bb --dry-run",
    "hold on --why kernel patch": "hold on --why 'kernel patch'",
    # other tools' spellings
    "status -o json": "status --json",
    "status -ojson": "status --json",
    "members -w table": "members",
    "status -w": "status --watch",
    "recover --dry-run=client": "recover --dry-run",
    "replace --instance-id i-0abc123": "replace i-0abc123 --dry-run",
    "status --output=JSON": "status --json",
    "hold status": "hold",
    "adopt status -o json": "adopt status --json",
    "snapshot download b.db": "snapshot save b.db",
    "member list": "members",
    "get snapshots": "snapshot list",
    "describe-cluster --name prod": "status --cluster prod",
    "config validate -f a.toml": "config check --config a.toml",
    "endpoint health": "etcdctl endpoint health",
    "snapshot restore b.db": "recover --from b.db --dry-run",
    "restore --at 7": "recover --at 7 --dry-run",
    "restore": "recover --from SOURCE --dry-run",
    "restore 1h": "recover --at 1h --dry-run",
    "restore 12345": "recover --at 12345 --dry-run",
    "restore prod latest": "recover --cluster prod --from latest --dry-run",
    # the order
    "--watch status": "status --watch",
    "-o json status": "status --json",
    "snapshot --list": "snapshot list",
    "hold --on": "hold on --why TEXT",
    "help status": "status --help",
    "snapshot prune help": "snapshot prune --help",
    # slips
    "stauts": "status",
    "iam": "iam-policy",
    "snapshot lsit": "snapshot list",
    "config show --cnofig=a.toml": "config show --config a.toml",
    "status -cluster prod": "status --cluster prod",
    "status -clus prod": "status --cluster prod",
    "hold off --woh=-x": "hold off --who=-x",  # a value with a dash stays joined to its option
}


@pytest.mark.parametrize(("line", "meant"), CORRECTED.items())
def test_it_gets_the_usage_and_the_line(answer, line, meant):
    err, suggested = answer(line)
    assert err.startswith(f"usage: {PROGRAM} {meant.split()[0]} ")
    assert suggested == [meant]


@pytest.mark.parametrize("typed", ["restore", "snapshot restore"])
def test_help_for_another_tools_command_has_the_error_of_that_command(answer, typed):
    err, suggested = answer(f"{typed} -h")
    assert f"recover: error: there is no command {typed!r}\n" in err
    assert suggested == ["recover --help"]


@pytest.mark.parametrize(
    "line",
    [
        "put a b --user root:hunter2",
        "user add bob:hunter2",
        "user passwd bob hunter2",
        "user add bob --new-user-password=hunter2",
        "--user root:hunter2 nonsense",
        "member list --user=root:hunter2",
        "status --password hunter2",
        "status --pass hunter2",
        "status auth.password=hunter2",
        "status --set auth.password hunter2",
        "status ETCDCTL_PASSWORD=hunter2",
        "recover https://root:hunter2@10.0.0.1:2379",
    ],
)
def test_no_password_is_repeated(answer, line):
    err, suggested = answer(line)
    assert "hunter2" not in err
    assert suggested == []


def test_an_exclusion_that_was_not_typed_is_explained(answer):
    assert "--exclude gives up an instance's data" in answer("recover i-0abc123")[0]


def test_what_was_typed_is_not_advised(answer):
    assert "before it" not in answer("etcdctl --member")[0]


def test_two_meanings_are_both_offered(answer):
    assert answer("hold on tuesday")[1] == ["hold on --cluster tuesday --why TEXT", "hold on --why tuesday"]


@pytest.mark.parametrize(
    "line",
    [
        "recover --from latest -y",
        "recover --from latest --yse --force",
        "recover latest --yes --replace-living-cluster",
        "snapshot restore b.db yes",
        "give-back --prefix /a --from latest --overwite",
    ],
)
def test_no_suggestion_confirms_anything(answer, line):
    err, (suggested,) = answer(line)
    assert not set(suggested.split()) & set(CONSENTS)
    assert "It leaves out" in err


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("switchover --dry-run", "`switchover` has no --dry-run. That is an option of `replace`"),
        ("members --watch", "That is an option of `status`."),
        ("restart --except i-0abc123", "unrecognized arguments: --except"),
        ("upgrade back --to 3.5 --wait", "unrecognized arguments: --wait"),
        ("recover --at 10 minutes ago", "unrecognized arguments: minutes ago"),
        ("recover latest bad deploy", "unrecognized arguments: latest bad deploy"),
        ("recover --keep /a b.db", "unrecognized arguments: b.db"),
        ("recover --snapshot nightly", "unrecognized arguments: --snapshot nightly"),
        ("recover 10 minutes", "unrecognized arguments: 10 minutes"),
        ("recover survivor i-0abc123", "unrecognized arguments: survivor i-0abc123"),
        ("restore prod", "`recover --from` replaces the running cluster"),
        ("snapshot save prod out.db", "unrecognized arguments: out.db"),
        ("snapshot get prod /foo", "unrecognized arguments: /foo"),
        ("status --json true", "unrecognized arguments: true"),
        ("status --watch forever", "unrecognized arguments: forever"),
        ("tls rotate now", "unrecognized arguments: now"),
        ("hold status off", "invalid choice: 'status'"),
        ("recover --dry-run=false", "ignored explicit argument"),
        ("switchover status", "unrecognized arguments: status"),
        ("hold no", "invalid choice: 'no'"),
        ("hold of", "Did you mean 'off'?"),
        ("status -o yaml", "JSON with --json"),
        ("snapshot restore b.db --data-dir d", "`recover --from` replaces the running cluster"),
        ("upgrade apply 3.6", "Choose one: `upgrade plan`, `upgrade back`."),
    ],
)
def test_a_word_without_a_clear_meaning_is_not_dropped(answer, line, said):
    """The line without it might do what that word was to prevent."""
    err, suggested = answer(line)
    assert (suggested, said in err) == ([], True), err
    assert not err.startswith(f"usage: {PROGRAM} [")
