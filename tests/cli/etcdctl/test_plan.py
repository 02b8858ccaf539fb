"""The arguments, variables and endpoints that `etcdctl` passes on."""

from dataclasses import replace

import pytest

from agent.cli.etcdctl import plan
from agent.cli.main import parse
from agent.model.bucket.newest_generation import NewestGeneration
from agent.model.faults import Refused
from agent.model.ids import ClusterId
from tests.kit.examples.cluster import (
    MEMBERS,
    A,
    B,
    C,
    D,
    a_healthy_three,
    client,
    formed,
    learner,
    record,
    status,
    unstarted,
    voter,
)

POLICY = a_healthy_three().values[2]
ALL = (A, B, C, D)
HEALTHY = plan.Sight(
    POLICY,
    {each: client(each).removeprefix("http://").removesuffix(":2379") for each in ALL},
    (voter(A), voter(B), voter(C), learner(D)),
    {client(each): replace(status(each), is_learner=each == D) for each in ALL},
    (),
)
LOCKED_OUT = replace(HEALTHY, members=(), statuses={}, listening=(client(B), client(C)))


def line(text, **inherited):
    return plan.line_of(text.split(), inherited)


def answering(sight=HEALTHY, **changes):
    """Return the sight with other answers. `a=None` is silence, and `a={…}` changes the answer of A."""
    statuses = dict(sight.statuses)
    for name, change in changes.items():
        url = client({"a": A, "b": B, "c": C, "d": D}[name])
        before = statuses.pop(url)
        statuses |= {} if change is None else {url: replace(before, **change)}
    return replace(sight, statuses=statuses)


def endpoints(text, sight=HEALTHY, member=None):
    return plan.endpoints(line(text), sight, member)


@pytest.mark.parametrize(
    ("typed", "cluster", "passed_on"),
    [
        ("etcdctl alarm list --cluster prod", "prod", "alarm list"),
        ("--cluster prod etcdctl -w table alarm list", "prod", "-w table alarm list"),
        ("etcdctl --cluster=prod get a --region eu-west-1 --prefix --set a=b", "prod", "get a --prefix"),
        ("etcdctl endpoint status --cluster", None, "endpoint status --cluster"),
        ("etcdctl endpoint status --cluster -w table", None, "endpoint status --cluster -w table"),
        ("etcdctl defrag --cluster --cluster prod", "prod", "defrag --cluster"),
        ("etcdctl --cluster prod defrag --cluster=true", "prod", "defrag --cluster=true"),
        ("etcdctl endpoint --cluster health", None, "endpoint --cluster health"),
        ("etcdctl endpoint health --cluster health", "health", "endpoint health"),
        ("etcdctl put --cluster prod -- --cluster other", "prod", "put -- --cluster other"),
        ("etcdctl --cluster prod -- get --set a", "prod", "get --set a"),
        ("etcdctl defrag --help", None, "defrag --help"),
        ("etcdctl get a --c --rev 5", None, "get a --c --rev 5"),
    ],
)
def test_the_agents_options_are_told_from_etcdctls(typed, cluster, passed_on):
    args = parse(typed.split(), owns_process=False)
    assert args.cluster == cluster
    assert args.passed_on == passed_on.split()


def test_only_variables_that_name_no_cluster_and_no_user_are_inherited():
    names = "ENDPOINTS USER PASSWORD CERT KEY CACERT DISCOVERY_SRV AUTH_JWT_TOKEN INSECURE_SKIP_TLS_VERIFY API NEW"
    ignored = {f"ETCDCTL_{each}": "x" for each in names.split()} | {"https_proxy": "x"}
    kept = {"ETCDCTL_COMMAND_TIMEOUT": "1m", "ETCDCTL_WRITE_OUT": "table", "HOME": "/root"}
    assert line("get a", **ignored, **kept).environment == kept


@pytest.mark.parametrize("flag", ["--write-out=json", "-w json", "-wjson"])
def test_a_variable_gives_way_to_its_flag_which_etcdctl_would_refuse(flag):
    assert line(f"get a {flag}", ETCDCTL_WRITE_OUT="table").environment == {}


def test_the_password_goes_into_the_environment():
    assert line("get a").logged_in("root", "a:b") == {"ETCDCTL_USER": "root", "ETCDCTL_PASSWORD": "a:b"}


def test_json_is_etcdctls_format():
    assert plan.line_of(["get", "a"], {}, as_json=True).words == ("--write-out=json", "get", "a")


def test_help_needs_no_cluster():
    assert not any(plan.needs_a_cluster(line(each)) for each in ("version", "help get", "get -h", "--debug"))
    assert all(plan.needs_a_cluster(line(each)) for each in ("get help", "--user version get", "put -- a --help"))


def test_a_defragmentation_ends_before_the_next_begins():
    def command(text, **inherited):
        typed = line(text, **inherited)
        return typed.command("etcdctl", plan.timeouts(typed))[1:]

    assert command("--debug defrag") == ["--command-timeout=10m", "--debug", "defrag"]
    assert command("defrag --command-timeout 1h") == ["defrag", "--command-timeout", "1h"]
    assert command("defrag", ETCDCTL_COMMAND_TIMEOUT="1h") == ["defrag"]
    assert command("get defrag") == ["get", "defrag"]


def test_requests_go_to_the_voters_that_serve():
    assert endpoints("get a") == [client(A), client(B), client(C)]
    assert endpoints("get a", answering(b=None, c={"leader": None})) == [client(A)]


def test_without_a_quorum_or_a_login_there_are_endpoints_too():
    alone = answering(a=None, b=None, c={"leader": None}, d=None)
    assert endpoints("get a --consistency=s", alone) == [client(C)]
    assert endpoints("get a", LOCKED_OUT) == [client(B), client(C)]
    assert [each.lacks_a_leader for each in (alone, LOCKED_OUT, HEALTHY)] == [True, False, False]


def test_in_a_change_of_the_tls_mode_all_endpoints_have_one_scheme():
    secure = client(A).replace("http:", "https:")
    changing = replace(HEALTHY, policy=replace(POLICY, client_scheme="https"))
    assert endpoints("get a", changing) == [client(A), client(B), client(C)]
    assert endpoints("get a", replace(changing, statuses={**HEALTHY.statuses, secure: status(A)})) == [secure]


def test_a_report_includes_a_voter_that_is_down():
    assert endpoints("-w table endpoint health", answering(b=None)) == [client(A), client(B), client(C)]
    assert endpoints("endpoint health", LOCKED_OUT) == [client(each) for each in ALL]


def test_a_snapshot_comes_from_one_member_with_the_newest_data():
    behind = {"applied_index": 1}
    assert endpoints("--command-timeout 1m snapshot save f", answering(b=behind)) == [client(C)]
    assert endpoints("snap save f", answering(b=behind, c=behind)) == [client(A)]
    assert endpoints("snapshot save f", LOCKED_OUT) == [client(B)]


def test_a_snapshot_does_not_come_from_a_member_that_differs():
    assert endpoints("snapshot save f", answering(b={"revision": 895})) == [client(C)]


def test_a_member_is_not_asked_to_remove_itself():
    assert endpoints(f"member remove {MEMBERS[B]}") == [client(A), client(C)]
    assert endpoints(f"member remove {MEMBERS[B]}", answering(a=None, c=None)) == [client(B)]


def test_a_replaced_generation_is_refused_only_while_it_has_a_leader():
    newest = NewestGeneration(record(A, generation=2), formed=None)
    get = line("get a")
    with pytest.raises(Refused, match=r"the newest generation \(2\) is another cluster"):
        plan.endpoints(get, HEALTHY, None, newest)
    assert plan.endpoints(get, HEALTHY, None, replace(newest, formed=formed(A)))
    leaderless = {"leader": None}
    assert plan.endpoints(get, answering(a=leaderless, b=leaderless, c=leaderless, d=None), None, newest)


def test_one_member_is_named_by_its_instance_or_its_id():
    assert endpoints("defrag", member=D) == [client(D)]
    assert endpoints("defrag", member=str(MEMBERS[B])) == [client(B)]
    assert endpoints("defrag", LOCKED_OUT, member=B) == [client(B)]


@pytest.mark.parametrize(
    ("sight", "member", "said"),
    [
        (answering(c={"cluster_id": ClusterId(7)}), None, "several clusters answer"),
        (replace(LOCKED_OUT, listening=()), None, "no member accepts a connection"),
        (answering(b=None), B, "does not answer"),
        (HEALTHY, "i-9", "names no member"),
        (HEALTHY, "", "names no member"),
        (replace(HEALTHY, members=(unstarted(D),)), str(MEMBERS[D]), "has never started"),
        (LOCKED_OUT, str(MEMBERS[B]), "takes only an instance"),
    ],
)
def test_no_endpoint_is_guessed(sight, member, said):
    with pytest.raises(Refused, match=said):
        endpoints("defrag", sight, member)


@pytest.mark.parametrize(
    ("flags", "stays"),
    [
        ("", True),
        (f"--endpoints {client(A)},{client(D).removeprefix('http://')}", True),
        (f"--endpoints={client(A)},http://other:2379", False),
        (f"--endpoints other:2379 --endpoints={client(A)}", False),
        (f"--endpoints {client(A)}0", False),
        ("--discovery-srv example.org", False),
        ("-dexample.org", False),
    ],
)
def test_only_members_get_the_password(flags, stays):
    assert plan.stays_in_the_cluster(line(f"get a {flags}"), HEALTHY) == stays


def test_the_last_flag_counts_and_a_variable_only_without_one():
    assert line("get a --dial-timeout 1s --dial-timeout=2s", ETCDCTL_DIAL_TIMEOUT="3s").value("dial-timeout") == "2s"
    assert line("get a", ETCDCTL_DIAL_TIMEOUT="3s").value("dial-timeout") == "3s"


@pytest.mark.parametrize(
    ("text", "moved"),
    [
        ("snapshot status a.db", "snapshot status"),
        ("-w table snap --hex st a.db", "snapshot status"),
        ("snapshot restore a.db --data-dir d", "snapshot restore"),
        ("defrag --data-dir=d", "defrag --data-dir"),
        ("snapshot save status", None),
        ("snapshot s a.db", None),
        ("snapshot", None),
        ("snapshot other", None),
        ("endpoint status", None),
        ("defrag", None),
    ],
)
def test_a_command_on_files_is_recognised_and_needs_no_cluster(text, moved):
    assert plan.moved_to_etcdutl(line(text)) == moved
    assert plan.needs_a_cluster(line(text)) == (moved is None)


def test_only_the_etcdctl_of_3_5_gets_such_a_command():
    plan.refuse_if_dropped("snapshot status", "3.5.37")
    with pytest.raises(Refused, match=r"has no `snapshot status`: .* `etcdutl snapshot status FILE`"):
        plan.refuse_if_dropped("snapshot status", "3.6.0")
