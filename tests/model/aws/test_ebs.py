"""The tags of kept volumes, and the proof that one never held data."""

from dataclasses import replace

import pytest

from agent.cli.volumes.plan.freshness import why_kept_is_not_new
from agent.model.aws.ebs import CLUSTER_TAG, RETIRED_TAG, Attachment, EbsVolume, Owner, VolumeBusy, missing_user_tags
from agent.model.bucket.kept_volumes import Ledger
from agent.model.ids import InstanceId
from agent.model.known import UnknownReason
from tests.kit.examples.ebs import OWNER, W, entry, volume


def test_the_bucket_tag_has_the_prefix_if_there_is_one() -> None:
    assert (Owner.of("prod", "acme", "etcd").bucket, Owner.of("prod", "acme", "").bucket) == ("acme/etcd", "acme")


def test_the_retired_tag() -> None:
    assert (volume().shown_retired, volume(tags={RETIRED_TAG: "true"}).shown_retired) == (False, True)


HERE = InstanceId("i-here")


def attached(tags: dict[str, str], to: InstanceId = HERE, *, ends: bool = True) -> EbsVolume:
    return replace(volume(), tags=tags, attachments=(Attachment(to, "/dev/xvda", deleted_with_instance=ends),))


def test_a_kept_volume_takes_the_tags_that_the_volumes_of_the_launch_share() -> None:
    shared = {"new": "", "same": "1", "changed": "2", "Name": "root", "AWS:x": "y", CLUSTER_TAG: "other"}
    kept = attached({"same": "1", "changed": "1", "own": "1"}, ends=False)
    others = (attached({}, InstanceId("i-other")), attached({"foreign": "1"}, ends=False), kept)
    listed = (attached(shared | {"only-one": "1"}), attached(shared), *others)
    assert missing_user_tags(kept.tags, HERE, listed) == {"new": "", "changed": "2"}
    assert missing_user_tags(kept.tags, HERE, others) == {}


def test_room_is_left_for_the_retired_tag() -> None:
    kept, root = attached(dict(OWNER.tags), ends=False), attached({f"key{each}": "" for each in range(50)})
    assert len(kept.tags) + len(missing_user_tags(kept.tags, HERE, (root,))) == 49


def test_a_refusal_about_a_volume_is_no_denial() -> None:
    assert VolumeBusy("VolumeInUse").unknown.why is not UnknownReason.DENIED


def test_a_created_volume_without_an_entry_is_new() -> None:
    assert why_kept_is_not_new(volume(), OWNER, (entry(W),)) is None


@pytest.mark.parametrize(
    ("found", "ledger", "reason"),
    [
        (volume(tags={**volume().tags, **Owner("prod", "other").tags}), (), "do not name the cluster"),
        (volume(created_for=None), (), "did not create it"),
        (volume(copy_of="snap-1"), (), "created from snap-1"),
        (volume(multi_attach=True), (), "Multi-Attach"),
        (volume(), (entry(),), "i-1 used it in generation 2"),
        (volume(), (entry(retired="gone"),), "i-1 used it in generation 2"),
    ],
)
def test_any_other_may_hold_data(found: EbsVolume, ledger: Ledger, reason: str) -> None:
    assert reason in (why_kept_is_not_new(found, OWNER, ledger) or "")


def test_a_new_volume_names_its_cluster_and_the_instance_that_it_is_for() -> None:
    assert Owner("prod", "acme/etcd").tags_of_new_volume(InstanceId("i-0a")) == {
        "etcd-asg-agent:cluster": "prod",
        "etcd-asg-agent:bucket": "acme/etcd",
        "etcd-asg-agent:created-for": "i-0a",
        "Name": "prod-etcd-data",
    }
