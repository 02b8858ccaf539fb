"""The EBS volumes that an instance is launched with: a root volume from the image, and a new data volume.

They are only records: a machine's data is in its folder. The caller holds the cloud's lock.
"""

from typing import Any

from lab.spec import ACCOUNT, REGION

ROOT = "/dev/xvda"
DATA = "/dev/xvdb"
IMAGE_SNAPSHOT = "snap-0000000000000001a"
KEY = f"arn:aws:kms:{REGION}:{ACCOUNT}:key/00000000-0000-4000-8000-000000000001"
_EBS = {"VolumeType": "gp3", "Encrypted": True, "KmsKeyId": KEY, "DeleteOnTermination": True}
TWO_VOLUMES = [
    {"DeviceName": ROOT, "Ebs": {**_EBS, "VolumeSize": 10}},
    {"DeviceName": DATA, "Ebs": {**_EBS, "VolumeSize": 20}},
]


def wanted(version: Any) -> list[dict[str, Any]]:
    """Return the block devices of a launch template version, or the default two volumes if it has none."""
    return (version and version.data.get("BlockDeviceMappings")) or TWO_VOLUMES


def tags(version: Any) -> dict[str, str]:
    """Return the tags that a launch template version gives to the volumes of a launch."""
    specifications = (version and version.data.get("TagSpecifications")) or []
    return {
        tag["Key"]: tag.get("Value", "")
        for specification in specifications
        if specification["ResourceType"] == "volume"
        for tag in specification["Tags"]
    }


def replace_root(ec2: Any, instance_id: str) -> None:
    """Attach a new root volume and delete the old one. Other volumes stay."""
    old = ec2.get_instance(instance_id).block_device_mapping[ROOT].volume_id
    made = ec2.create_volume(10, ec2.volumes[old].zone.name, encrypted=True, kms_key_id=KEY, volume_type="gp3")
    ec2.detach_volume(old, instance_id, ROOT)
    ec2.delete_volume(old)
    ec2.attach_volume(made.id, instance_id, ROOT, True)
