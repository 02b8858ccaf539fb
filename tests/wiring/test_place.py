"""Whether a machine may be an EC2 instance."""

import pytest

from agent.wiring.place import may_be_ec2


@pytest.mark.parametrize(
    ("vendor", "expected"), [("Amazon EC2\n", True), ("Xen\n", True), (None, True), ("\n", True), ("LENOVO\n", False)]
)
def test_only_another_maker_shows_that_linux_is_not_on_ec2(tmp_path, vendor, expected) -> None:
    file = tmp_path / "sys_vendor"
    if vendor is not None:
        file.write_text(vendor)
    assert may_be_ec2({}, file, "linux") is expected
    assert not may_be_ec2({}, file, "darwin")
    assert may_be_ec2({"AWS_EC2_METADATA_SERVICE_ENDPOINT": "http://127.0.0.1:1"}, file, "darwin")
