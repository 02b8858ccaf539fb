"""Contradictory facts alert the operator, and etcd stays exactly as it is."""

from dataclasses import replace

import pytest

from agent.model.decision.actions import AlertOperator, NoAction
from agent.model.etcd.cluster import Answers
from agent.model.host.disk import Data, Disk
from agent.model.ids import ClusterId
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.observation import BucketUnsound
from tests.kit.examples.cluster import (
    CLUSTER,
    MEMBERS,
    OTHER_CLUSTER,
    TIMEOUT,
    A,
    B,
    C,
    Example,
    a_healthy_three,
    a_new_instance,
    a_snapshot,
    a_stopped_member,
    before_the_first_generation,
    filed,
    for_each,
    formed,
    identity,
    record,
    status,
    unrecorded,
    with_its_claim,
)

INVALID = Unknown(UnknownReason.MALFORMED, "generations/000001.json: field 'token'")


def assert_alerts(example: Example, rule: str) -> None:
    assert isinstance(example.action, AlertOperator), example.checked
    assert example.rule == rule
    assert example.action.hint
    assert example.checked.because


@pytest.mark.parametrize("example", [before_the_first_generation(), with_its_claim(), a_healthy_three()])
def test_a_bucket_that_ignores_preconditions(example: Example) -> None:
    assert_alerts(example.seeing(bucket=BucketUnsound("it ignores If-None-Match", "use S3")), "unsound-bucket")


@pytest.mark.parametrize("field", ["head", "formed", "claim"])
def test_an_invalid_document(field: str) -> None:
    assert_alerts(with_its_claim().seeing(**{field: INVALID}), "garbled-record")


def test_data_without_an_identity_file() -> None:
    assert_alerts(a_stopped_member(A).seeing(disk=Disk(None, Data.PRESENT)), "unsigned-data")


def test_data_of_a_cluster_with_another_name() -> None:
    foreign = Disk(replace(identity(A), cluster="staging"), Data.PRESENT)
    assert_alerts(a_stopped_member(A).seeing(disk=foreign), "foreign-cluster")


def test_a_deleted_record_stops_no_running_etcd() -> None:
    """etcd-manager stopped every etcd and moved the data when its marker was deleted (kops#16416)."""
    reported = (unrecorded(A), filed(B, "intact"), filed(C, "intact"))
    example = a_healthy_three().seeing(head=None, formed=NOT_ASKED, reports=reported, snapshots=(a_snapshot(),))
    assert_alerts(example.remembering(head=None, formed=None), "bucket-behind-disk")


def test_a_disk_that_is_newer_than_the_bucket() -> None:
    newer = Disk(identity(A, generation=3), Data.PRESENT)
    assert_alerts(a_healthy_three().seeing(disk=newer), "bucket-behind-disk")


@for_each(
    unreadable_bucket=a_healthy_three().seeing(head=TIMEOUT),
    cluster_id_not_recorded=a_healthy_three()
    .seeing(local=replace(status(A), cluster_id=OTHER_CLUSTER), formed=NOT_ASKED, head=NOT_ASKED)
    .remembering(formed=None),
    nospace_alarm=a_healthy_three().seeing(local=replace(status(A), errors=("alarm:NOSPACE",))),
    unknown_version=a_healthy_three().seeing(etcd_version=TIMEOUT),
)
def test_no_contradiction(example: Example) -> None:
    assert example.action == NoAction()


@pytest.mark.parametrize("on_disk", [CLUSTER, OTHER_CLUSTER])
def test_a_local_etcd_with_another_cluster_id(on_disk: ClusterId) -> None:
    """The identity file is no evidence, because it records what that etcd first answered."""
    foreign, disk = replace(status(A), cluster_id=OTHER_CLUSTER), replace(identity(A), cluster_id=on_disk)
    assert_alerts(a_healthy_three().seeing(local=foreign, disk=Disk(disk, Data.PRESENT)), "strange-cluster-id")


def test_the_step_that_replaces_the_snapshot_holds_only_once_it_is_taken() -> None:
    advice = a_healthy_three().seeing(local=replace(status(A), cluster_id=OTHER_CLUSTER)).action.advice
    assert [each.only_if.startswith("you have taken that snapshot") for each in advice if each.command] == [True]


def test_the_cluster_id_of_another_generation_is_not_compared() -> None:
    foreign = replace(status(A), cluster_id=OTHER_CLUSTER)
    newer = record(A, B, C, generation=2)
    example = a_healthy_three().seeing(local=foreign, head=newer).remembering(head=newer, formed=formed(A, B, C))
    assert example.rule == "fence-older-generation"


def test_a_corrupt_alarm() -> None:
    alarmed = replace(status(A), errors=("etcdserver: corrupt", "memberID:10 alarm:CORRUPT"))
    assert_alerts(a_healthy_three().seeing(local=alarmed), "corruption")


@pytest.mark.parametrize("example", [a_stopped_member(B), a_new_instance()], ids=["a stopped member", "a new instance"])
def test_a_corrupt_alarm_of_another_member(example: Example) -> None:
    """Otherwise the member with the good copy could be replaced by a copy of the bad one."""
    alarmed = replace(status(A), errors=("memberID:10 alarm:CORRUPT",))
    assert_alerts(example.seeing(answers=Answers({MEMBERS[A]: alarmed})), "corruption")


@pytest.mark.parametrize(
    ("member", "named"),
    [(f"{0xB}", "i-b (b)"), (f"{0xBAD}", "member bad"), ("0", "no member in particular"), ("?", "no member in part")],
)
def test_the_alert_names_the_corrupt_member(member: str, named: str) -> None:
    alarmed = replace(status(A), errors=(f"memberID:{member} alarm:CORRUPT ",))
    for example in (a_healthy_three(), a_healthy_three().seeing(membership=TIMEOUT)):
        assert named in example.seeing(local=alarmed).checked.because
    unlisted = a_healthy_three().seeing(local=alarmed, membership=TIMEOUT).remembering(membership=None)
    assert "it names" in unlisted.checked.because


@pytest.mark.parametrize("version", ["3.5.0", "3.5.1", "3.5.2"])
def test_a_version_that_loses_writes_is_refused(version: str) -> None:
    assert_alerts(a_stopped_member(A).seeing(etcd_version=version), "corrupting-version")


def test_the_alert_for_an_invalid_record_lasts_until_it_is_read_again() -> None:
    example, rules = a_healthy_three(), []
    for head in (Unknown(UnknownReason.MALFORMED, "nonsense"), NOT_ASKED, example.observed.head, NOT_ASKED):
        example = example.seeing(head=head)
        example = example.after_round()
        rules.append(example.rule)
    assert rules == ["garbled-record", "still-garbled", "rest", "rest"]
