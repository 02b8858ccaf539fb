"""A kept volume takes the launch template's tags for volumes, which the root volume has."""

import pytest

from lab.aws.foundation import client
from lab.machines.volume_units import LOG
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import ready, wait_until
from tests.kit.lab.instance_role import RolePolicy
from tests.kit.lab.kept_volumes import WITHIN_S, settings, volumes
from tests.kit.lab.recovery import PACE

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]


@pytest.mark.parametrize("may_tag", [True, False], ids=["this release's role", "an older role"])
def test_the_member_serves_and_its_volume_is_tagged_if_the_role_allows(make_lab: MakeLab, may_tag: bool) -> None:
    lab = make_lab(instances=1, kept_volumes=True, enforces_iam=True, settings=settings(), pace=PACE)
    wait_until(lambda: any(map(ready, lab.instances())), WITHIN_S, "a member that serves")
    (instance,), ec2 = lab.instances(), client("ec2", lab.endpoint)
    (root,) = {each["VolumeId"] for each in ec2.describe_volumes()["Volumes"]} - {instance.volume}
    ec2.create_tags(Resources=[root], Tags=[{"Key": "Cost Center", "Value": "4711"}])
    if not may_tag:
        RolePolicy(lab).without("CopyUserTags")
    lab.reboot(instance.id)
    wait_until(lambda: any(map(ready, lab.instances())), WITHIN_S, "a member that serves")
    assert ({"Key": "Cost Center", "Value": "4711"} in volumes(lab)[instance.volume]["Tags"]) == may_tag
    assert ("CopyUserTags" in (instance.folder / LOG).read_text()) != may_tag
