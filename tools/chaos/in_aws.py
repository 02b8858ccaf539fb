"""Cases that befall AWS: throttled, stale or lying answers, storms and outages of S3, also across a recovery."""

from tools.chaos.case import Case, with_one_disk, without_disks
from tools.chaos.scene import Scene

THROTTLED = (
    {"service": "ec2", "operation": "Describe*", "status": 503},
    {"service": "autoscaling", "operation": "Describe*", "status": 503},
)
S3_DOWN = {"service": "s3", "status": 503}


def throttled_ec2(scene: Scene) -> None:
    """The leader is terminated while EC2 throttles all calls. No member is removed until EC2 answers again."""
    with scene.aws_faults(*THROTTLED):
        scene.terminate(scene.leader())
        scene.wait(120)


def partial_and_stale_listing(scene: Scene) -> None:
    """For three minutes EC2 lists one instance of three, and Auto Scaling tells the past; a follower is killed."""
    leader = scene.leader()
    others = [each.id for each in scene.instances() if each.id != leader.id]
    with scene.aws_faults({"service": "ec2", "drop": others}, {"service": "autoscaling", "stale": True}):
        scene.wait(20)
        scene.kill(scene.follower())
        scene.wait(160)


def empty_listing_across_a_loss(scene: Scene) -> None:
    """A quorum is terminated while EC2's listing is empty: that proves nothing."""
    with scene.aws_faults({"service": "ec2", "empty": True}):
        scene.terminate(*scene.majority())
        scene.wait(12)
        assert scene.generations() == [1], "an empty listing was taken for a proof"


def storms_across_a_recovery(scene: Scene) -> None:
    """Every disk is lost, and the bucket answers writes with 503, 409 and 412, and loses answers, in turn."""
    lost_answers = {"service": "s3", "operation": "PutObject", "status": 500, "after": True}
    scene.terminate(*scene.instances())
    for _ in range(4):
        for status, code in ((503, "SlowDown"), (409, "ConditionalRequestConflict"), (412, "PreconditionFailed")):
            storm = {"service": "s3", "operation": "*Object*", "status": status, "code": code}
            with scene.aws_faults(storm if status == 503 else storm | {"operation": "PutObject"}):
                scene.wait(1.5)
        with scene.aws_faults(lost_answers):
            scene.wait(1.5)
        scene.wait(0.5)


def outage_across_a_recovery(scene: Scene) -> None:
    """S3 goes, a quorum is terminated, and S3 comes back later, to go once more while the survivor is rescued."""
    with scene.aws_faults(S3_DOWN):
        scene.terminate(*scene.majority())
        scene.wait(15)
    scene.wait(2.5)
    with scene.aws_faults(S3_DOWN):
        scene.wait(8)


def everything_down(scene: Scene) -> None:
    """EC2, Auto Scaling and S3 are all down, and every etcd and every agent is killed: they restart in place."""
    with scene.aws_faults(*THROTTLED, S3_DOWN):
        scene.kill(*scene.instances())
        scene.wait(15)


CASES = (
    Case("ec2-throttled", "EC2 throttles all calls for 2 min, while the leader is terminated", throttled_ec2),
    Case(
        "listing-partial-and-stale",
        "one of three is listed and the groups are stale for 3 min, while a follower is killed",
        partial_and_stale_listing,
    ),
    with_one_disk(
        "listing-empty-across-a-loss",
        "EC2's listing is empty for 12 s, while leader and follower are terminated",
        empty_listing_across_a_loss,
    ),
    without_disks(
        "s3-storms", "all are terminated in storms of 503, 409, 412 and lost answers", storms_across_a_recovery
    ),
    with_one_disk(
        "s3-outage-across-recovery",
        "S3 is down for 15 s and again for 8 s, while leader and follower are terminated",
        outage_across_a_recovery,
    ),
    Case("aws-down-kill-all", "all of AWS is down for 15 s, while all processes are killed", everything_down),
)
