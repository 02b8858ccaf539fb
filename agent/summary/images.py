"""Finds the image for the row `image` of `status`.

An old image is no `Problem`. The cluster works, so the verdict must not change, and the note may stand for months,
during which it must hide no problem from the alarm `needs-operator` or the alert EtcdProblem.
"""

from collections.abc import Collection

from agent.model.aws.image import Image
from agent.model.aws.prerequisites import GONE
from agent.model.known import Unknown, UnknownReason, known_or
from agent.summary.evidence import Evidence
from agent.summary.values import OldestImage, RunningImage


def running_image(image_id: str, image: Image | Unknown | None) -> RunningImage:
    """Return what an agent shares about its image. `image` is the result of its read; None: EC2 does not list it."""
    if image is None:
        return RunningImage(image_id, why_unknown=f"it is {GONE}")
    if isinstance(image, Image):
        return RunningImage(image_id, image.created_at, image.is_of_this_project)

    # AWS's own words differ by instance and by request.
    if image.why is UnknownReason.DENIED:
        return RunningImage(image_id, why_unknown="ec2:DescribeImages of the statement SeeLaunches is denied")
    return RunningImage(image_id, why_unknown="the call to EC2 has failed, and is repeated each hour")


def oldest_image(evidence: Evidence) -> OldestImage | None:
    """Return the oldest image that the instances run, or None if no agent has said."""
    running = {view.instance: view.image for view in evidence.views if view.image is not None}
    if not running:
        return None

    # One agent's date holds for every instance of that image, also for one that has booted after its deregistration.
    dates = {image.id: image.created_at for image in running.values() if image.created_at is not None}
    dated = sorted((image for image in running.values() if image.created_at), key=lambda image: dates[image.id])
    undated = [image for image in running.values() if image.id not in dates]

    # An image without a date may be the oldest, but it must not hide one that is known to be old.
    oldest, *_ = (*(image for image in dated if image.is_old(evidence.now)), *undated, *dated)
    instances = tuple(name for name, image in running.items() if image.id == oldest.id)
    return OldestImage(oldest, instances, evidence.region, _successor(oldest, instances, evidence))


def _successor(image: RunningImage, instances: Collection[str], evidence: Evidence) -> str | None:
    """Return the image that replacements of these instances would get, if it is known to be another one."""
    groups = {machine.group for machine in evidence.machines if machine.instance in instances}
    launches = (group for group in evidence.prerequisites.known_groups if group.name in groups)
    next_images = {template.image for group in launches for template in known_or(group.templates, ())}

    # A template that was not read names no image, and an unresolved parameter in SSM may stand for the same one.
    are_others = all(name.startswith("ami-") and name != image.id for name in next_images)
    return min(next_images, default=None) if are_others else None
