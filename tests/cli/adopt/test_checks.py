"""What `adopt` makes of the old cluster and of the group. Each case changes one thing in a scene that passes."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.cli.adopt.checks import access, group, members, settings, versions
from agent.cli.adopt.checks.facts import ClusterFacts, OldMember, candidate_urls
from agent.cli.doctor.finding import Finding, Level
from agent.model.aws.fleet import Group, InstanceState
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.hold import Hold, from_tag
from agent.model.ids import ClientUrl, MemberId, PeerUrl
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.limits import GIB, MIB
from agent.model.observation import BucketSound, BucketUnsound
from agent.model.policy import Policy
from agent.settings.schema import Etcd
from agent.summary.values import AgentState
from tests.kit.examples.cluster import IPS, NOW, OTHER_CLUSTER, SILENT, TIMEOUT, A, B, C, fleet, instance, peer, status

OK, WARNING, FAILURE, UNKNOWN = Level.OK, Level.WARNING, Level.FAILURE, Level.UNKNOWN
REJECTED = Unknown(UnknownReason.OURS, "rejected")
HERE = peer(A)
HERE_WITH_TLS = PeerUrl(HERE.replace("http:", "https:"))


def old(number: int, clients: str = "http", peers: str = "http") -> OldMember:
    address, member = f"10.9.0.{number}", MemberId(number)
    url = ClientUrl(f"{clients}://{address}:2379")
    entry = Member(member, f"old-{number}", (PeerUrl(f"{peers}://{address}:2380"),), (url,))
    return OldMember(entry, answer(member_id=member), url, addresses={address: frozenset({address})})


def answer(**changes: Any) -> MemberStatus:
    return replace(status(A), **changes)


def list_of(*entries: Member) -> Membership:
    return Membership(answer().cluster_id, entries, ClientUrl("http://10.9.0.1:2379"))


def cluster(*found: OldMember) -> ClusterFacts:
    listed = list_of(*(each.entry for each in found))
    return ClusterFacts({listed.via: answer()}, listed, found, authenticates=False, root_failure=None)


def with_third(**changes: Any) -> ClusterFacts:
    return cluster(old(1), old(2), replace(old(3), **changes))


def third_entry(**changes: Any) -> Member:
    return replace(old(3).entry, **changes)


def says(findings: Iterable[Finding], level: Level, words: str = "") -> None:
    """Assert that the worst finding has this level, and these words."""
    worst = min(findings, key=lambda each: list(Level).index(each.level))
    assert worst.level is level, worst
    assert words in f"{worst.found} / {worst.consequence} / {worst.fix}"


# ---- the members ----------------------------------------------------------------------------------------------------

SECOND = ClientUrl("http://10.9.0.2:2379")


@pytest.mark.parametrize(
    ("changes", "level", "words"),
    [
        ({}, OK, "with a quorum"),
        ({"given": {SECOND: SILENT}, "membership": NOT_ASKED}, FAILURE, "security group"),
        ({"given": {SECOND: REJECTED}, "membership": NOT_ASKED}, FAILURE, "[tls] and [auth]"),
        ({"given": {**with_third().given, SECOND: SILENT}}, FAILURE, f"{SECOND} does not answer"),
        ({"given": {**with_third().given, SECOND: answer(cluster_id=OTHER_CLUSTER)}}, FAILURE, "adopts one cluster"),
        ({"membership": TIMEOUT}, FAILURE, "no quorum answers"),
        ({"membership": REJECTED}, FAILURE, "the role root"),
    ],
)
def test_endpoints(changes: dict[str, Any], level: Level, words: str) -> None:
    says(members.judge_endpoints(replace(with_third(), **changes)), level, words)


@pytest.mark.parametrize(
    ("third", "level", "words"),
    [
        (third_entry(), OK, "old-3"),
        (third_entry(is_learner=True), FAILURE, "is a learner"),
        (third_entry(name=""), FAILURE, "etcdctl member remove 3"),
        (third_entry(name="", is_learner=True), FAILURE, "never started"),
        (third_entry(name="", peer_urls=(HERE,)), FAILURE, "never started"),
        (third_entry(name="", is_learner=True, peer_urls=(HERE,)), WARNING, "interrupted probe"),
        (third_entry(name="old-1"), FAILURE, "2 members are named old-1"),
    ],
)
def test_the_member_list(third: Member, level: Level, words: str) -> None:
    says(members.judge_list(list_of(old(1).entry, old(2).entry, third), HERE), level, words)


@pytest.mark.parametrize(("voters", "level"), [(1, OK), (6, OK), (7, FAILURE)])
def test_one_more_voter_must_fit(voters: int, level: Level) -> None:
    says(members.judge_list(list_of(*(old(number + 1).entry for number in range(voters))), HERE), level)


@pytest.mark.parametrize(
    ("changes", "level", "words"),
    [
        ({}, OK, ""),
        ({"status": SILENT, "url": SILENT}, FAILURE, "old-3 (3) does not answer"),
        ({"read_failure": TIMEOUT}, FAILURE, "old-3 (3) has no leader, or lags"),
        ({"status": answer(errors=("memberID:3 alarm:CORRUPT ",))}, FAILURE, "alarm:CORRUPT"),
        ({"status": answer(downgrade_to="3.5.0")}, FAILURE, "downgrade cancel"),
    ],
)
def test_health(changes: dict[str, Any], level: Level, words: str) -> None:
    says(members.judge_health(with_third(**changes)), level, words)


@pytest.mark.parametrize(
    ("size", "free", "level", "words"),
    [
        (GIB, 20 * GIB, OK, "about 11 s"),
        (1843 * MIB, 20 * GIB, OK, ""),
        (1844 * MIB, 20 * GIB, FAILURE, "etcd.quota_backend_bytes"),
        (GIB, 2 * GIB, WARNING, "larger volumes"),
        (GIB, GIB, FAILURE, "larger volumes"),
        (GIB, REJECTED, UNKNOWN, "may not fit"),
    ],
)
def test_the_largest_database_must_fit(size: int, free: int | Unknown, level: Level, words: str) -> None:
    says(members.judge_database(with_third(status=answer(db_size_bytes=size)), 2 * GIB, free), level, words)


@pytest.mark.parametrize(
    ("running", "installed", "level", "words"),
    [
        (["3.5.32", "3.5.37"], "3.5.30", OK, ""),
        (["3.5.32"], "3.6.18", WARNING, "rises to 3.6"),
        (["3.5.9"], "3.5.37", WARNING, "voters as learners"),
        (["3.5.30"], "3.6.18", FAILURE, "3.5.32 or later"),
        (["3.5.37"], "3.6.5", FAILURE, "minimum patch"),
        (["3.5.37"], "3.7.5", FAILURE, "install the newest etcd 3.5"),
        (["3.6.18"], "3.5.37", FAILURE, "install the newest etcd 3.6"),
        (["3.4.23"], "3.5.37", FAILURE, "adoption needs etcd 3.5"),
        (["3.5.1", "3.5.37"], "3.5.37", FAILURE, "loses committed writes"),
        (["3.6.18"], "3.6.3", FAILURE, "must not be used"),
        (["3.5.37", "3.6.18"], "3.6.18", FAILURE, "finish their upgrade"),
        (["unnumbered"], "3.6.18", FAILURE, "unnumbered"),
        (["3.6.18"], REJECTED, FAILURE, "no member can run"),
    ],
)
def test_versions(running: list[str], installed: str | Unknown, level: Level, words: str) -> None:
    statuses = {version: answer(version=version) for version in running}
    says(versions.judge(installed, statuses, Policy("prod")), level, words)


# ---- network, TLS and authentication --------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("advertised", "expected"),
    [
        ("http://10.9.0.3:2379", ["http://10.9.0.3:2379", "http://given:1"]),
        ("https://etcd-3:4001", ["https://etcd-3:4001", "https://10.9.0.3:4001", "http://given:1"]),
        ("http://localhost:2379", ["http://10.9.0.3:2379", "http://given:1"]),
        ("http://[::1]:2379", ["http://10.9.0.3:2379", "http://given:1"]),
        ("http://10.9.0.1:2379", ["http://10.9.0.3:2379", "http://given:1"]),
    ],
)
def test_a_member_is_never_looked_for_at_localhost_or_at_a_shared_url(advertised: str, expected: list[str]) -> None:
    third, given = third_entry(client_urls=(advertised,)), map(ClientUrl, ("http://127.0.0.1:2379", "http://given:1"))
    assert candidate_urls(third, list_of(old(1).entry, third), given) == expected


@pytest.mark.parametrize(
    ("member", "group_has", "level", "words"),
    [
        (old(1), "off", OK, ""),
        (old(1), "both", OK, ""),
        (old(1), "tls", FAILURE, 'tls.also = "off"'),
        (old(1, "https", "https"), "tls", OK, ""),
        (old(1, "https", "http"), "off", FAILURE, 'tls.mode = "files"'),
        (old(1, "http", "https"), "off", FAILURE, 'tls.mode = "files"'),
        (old(1, "https", "http"), "both", WARNING, "in plain text, without a certificate"),
        (old(1, "http", "https"), "both", WARNING, "in plain text, without a certificate"),
        (replace(old(1, "https", "https"), serves_anonymous=True), "tls", WARNING, "give every client one"),
    ],
)
def test_tls(member: OldMember, group_has: str, level: Level, words: str) -> None:
    here = HERE_WITH_TLS if group_has == "tls" else HERE
    says(access.judge_transport(cluster(member), here, has_certificates=group_has != "off"), level, words)


@pytest.mark.parametrize(
    ("changes", "level", "words"),
    [
        ({}, OK, "off"),
        ({"authenticates": True}, OK, "on, and"),
        ({"authenticates": TIMEOUT}, OK, "may make the calls"),
        ({"authenticates": True, "root_failure": REJECTED}, FAILURE, "[auth]"),
        ({"root_failure": TIMEOUT}, FAILURE, "again"),
        ({"root_failure": NOT_ASKED}, UNKNOWN, ""),
    ],
)
def test_authentication(changes: dict[str, Any], level: Level, words: str) -> None:
    says(access.judge_authentication(replace(with_third(), **changes)), level, words)


@pytest.mark.parametrize(
    ("changes", "level", "words"),
    [
        ({}, OK, "10.9.0.3:2379"),
        ({"url": REJECTED}, FAILURE, "old-3 (3) does not answer the agents"),
        ({"entry": third_entry(client_urls=("http://localhost:2379",))}, WARNING, "answers at http://10.9.0.3:2379"),
    ],
)
def test_client_ports(changes: dict[str, Any], level: Level, words: str) -> None:
    facts = with_third(**changes)
    says(access.judge_client_ports(facts, list_of(*(each.entry for each in facts.members))), level, words)


@pytest.mark.parametrize(
    ("changes", "level", "words"),
    [
        ({}, OK, "10.9.0.3:2380"),
        ({"addresses": {"localhost": frozenset({"127.0.0.1"})}}, FAILURE, "etcdctl member update 3"),
        ({"addresses": {"etcd-3": frozenset()}, "peer_failure": SILENT}, FAILURE, "etcd-3, the host of old-3"),
        ({"peer_failure": SILENT}, FAILURE, "security group"),
        ({"peer_failure": REJECTED}, FAILURE, "--peer-auto-tls"),
    ],
)
def test_peer_ports(changes: dict[str, Any], level: Level, words: str) -> None:
    says(access.judge_peer_ports(with_third(**changes)), level, words)


TWO, ALL = frozenset(map(MemberId, (1, 2))), frozenset(map(MemberId, (1, 2, 3)))


@pytest.mark.parametrize(
    ("probed", "level", "words"),
    [
        (access.Probed(ALL), OK, ""),
        (access.Probed(ALL, {"10.0.0.99": "a port scan"}), OK, ""),
        (access.Probed(TWO), FAILURE, f"old-3 (3) did not connect to {HERE}"),
        (access.Probed(TWO, {"10.9.0.3": "expired"}), FAILURE, "from 10.9.0.3: expired"),
        (access.Probed(failure=REJECTED), FAILURE, "the probe failed: rejected"),
        (access.Probed(ALL, left_behind=TIMEOUT), FAILURE, "may still be listed"),
    ],
)
def test_the_probe(probed: access.Probed, level: Level, words: str) -> None:
    says(access.judge_probe(with_third(), HERE, probed), level, words)


# ---- settings -------------------------------------------------------------------------------------------------------

SAME = (
    "etcd --heartbeat-interval 100 -election-timeout=1000 --peer-auto-tls --auto-compaction-retention=60m"
    " --max-request-bytes=1572864 --max-txn-ops=128 --auth-token=simple"
)


@pytest.mark.parametrize(
    ("command", "level", "words"),
    [
        (SAME, OK, "quota-backend-bytes 2147483648"),
        ("etcd", UNKNOWN, "the group has heartbeat-interval 100"),
        (f"{SAME} --config-file etcd.yml", UNKNOWN, "heartbeat-interval 100"),
        (f"{SAME} --heartbeat-interval 250", WARNING, "heartbeat-interval is 250 on old-1; 100 in the group"),
        (f"{SAME} --auto-compaction-retention 0", WARNING, "is off on old-1; 1h in the group"),
        (f"{SAME} --auto-compaction-retention 1h30m", WARNING, "is 90m on"),
        (f"{SAME} --auto-compaction-retention 1", UNKNOWN, "auto-compaction-retention 1h"),
        (f"{SAME} --auto-compaction-retention 1 --auto-compaction-mode periodic", OK, ""),
        (f"{SAME} --auto-compaction-retention 1 --auto-compaction-mode revision", WARNING, "is 1 revisions"),
        (f"{SAME} --auth-token jwt,priv-key=/secret", WARNING, "auth-token is jwt on old-1"),
        (f"{SAME} --enable-v2", WARNING, "the v2 API"),
    ],
)
def test_only_what_a_member_reveals_is_compared(command: str, level: Level, words: str) -> None:
    member = replace(old(1), command_line=command.split(), quota_bytes=2 * GIB)
    says(settings.judge([member], Etcd()), level, words)


def test_the_groups_own_settings_are_compared() -> None:
    member = replace(old(1), command_line=f"{SAME} --max-txn-ops=500".split(), quota_bytes=GIB)
    ours = Etcd(quota_backend_bytes=GIB, extra=(("max-txn-ops", "500"),))
    says(settings.judge([member], ours), OK, "max-txn-ops 500")
    says(settings.judge([member], replace(ours, auto_compaction_retention=timedelta(0))), WARNING, "off in the group")
    says(settings.judge([member, old(2)], ours), UNKNOWN, "max-txn-ops 500")


# ---- the group ------------------------------------------------------------------------------------------------------

THREE = fleet(instance(A), instance(B), instance(C))
RUNNING = dict.fromkeys((A, B, C), AgentState.RUNNING)


def tagged(why: str | None = "adopt", desired: int = 3, **changes: Any) -> dict[str, Any]:
    return {"fleet": replace(THREE, groups=(Group("group", desired, from_tag(why, "group")),), **changes)}


READY = group.GroupFacts(tagged()["fleet"], RUNNING, None, has_generation=False, bucket=BucketSound())


@pytest.mark.parametrize(
    ("changes", "level", "words"),
    [
        ({}, OK, ""),
        (tagged(None), FAILURE, "not on hold"),
        (tagged(None) | {"hold": TIMEOUT}, FAILURE, "the hold is unknown"),
        (tagged(None) | {"has_generation": True}, OK, ""),
        (tagged("maintenance"), WARNING, "does not release"),
        (tagged(None) | {"hold": Hold("ann", "adopt", NOW)}, WARNING, "does not release"),
        ({"agents": RUNNING | {C: AgentState.STARTING}}, OK, ""),
        ({"agents": RUNNING | {C: AgentState.OLDER}}, FAILURE, f"an older agent runs on {C}"),
        ({"agents": RUNNING | {C: AgentState.DOWN}}, WARNING, f"no agent works on {C}"),
        ({"agents": dict.fromkeys(RUNNING, AgentState.DOWN)}, FAILURE, "no agent works"),
        ({"agents": RUNNING | {C: AgentState.UNKNOWN}}, UNKNOWN, "http.listen"),
        (tagged(desired=0), FAILURE, "desired capacity"),
        (tagged(desired=2), WARNING, "desired capacity"),
        (tagged(desired=5), WARNING, "3 of 5"),
        (tagged(instances=tuple(replace(each, zone="a") for each in THREE.instances)), WARNING, "--one-zone"),
        ({"bucket": BucketUnsound("it overwrites", "use S3")}, FAILURE, "it overwrites"),
        ({"bucket": TIMEOUT}, FAILURE, "cannot be checked"),
    ],
)
def test_the_group(changes: dict[str, Any], level: Level, words: str) -> None:
    says(group.judge(replace(READY, **changes)), level, words)


def test_an_old_member_is_no_instance_of_the_fleet() -> None:
    at_b = replace(old(1), addresses={"etcd-1": frozenset({IPS[B]})})
    says(group.judge_overlap(READY, [old(1)]), OK)
    says(group.judge_overlap(READY, [at_b]), FAILURE, f"{IPS[B]} of the fleet's instance {B}")
    says(group.judge_overlap(replace(READY, other_addresses={IPS[C]: "10.9.0.1"}), [old(1)]), FAILURE, C)
    says(group.judge_overlap(READY, [replace(old(3), entry=third_entry(name=C))]), FAILURE, "named after")
    says(group.judge_overlap(replace(READY, fleet=fleet(instance(B, InstanceState.TERMINATED))), [at_b]), OK)


def test_only_an_instance_of_the_group_can_check_it() -> None:
    assert group.misplaced(A, THREE) is None
    for found in (group.misplaced(None, THREE), group.misplaced(None, TIMEOUT), group.misplaced(A, fleet(instance(B)))):
        assert found is not None
        says([found], FAILURE, "run this command on an instance")
    unlisted = group.misplaced(A, TIMEOUT)
    assert unlisted is not None
    says([unlisted], FAILURE, "EC2 does not list")
