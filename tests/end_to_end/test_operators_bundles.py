"""A bundle of CAs that etcd would misread, with real etcd."""

from collections.abc import Callable
from pathlib import Path

import pytest

from lab.client import Lab
from tests.kit.examples.bundles import BOM
from tests.kit.lab import harness
from tests.kit.lab.recovery import PACE
from tests.kit.lab.tls_files import SharedCertificates

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]


def test_a_member_that_has_started_with_a_misread_bundle_returns_once_it_is_mended(
    make_lab: Callable[..., Lab], tmp_path: Path
) -> None:
    lab = make_lab(instances=0, settings=SharedCertificates.settings(tmp_path), pace=PACE)
    tls = SharedCertificates(lab, tmp_path)
    tls.make()
    lab.scale(3)

    def all_serve() -> bool:
        return len(lab.addresses()) == 3 and tls.etcdctl("endpoint", "health").returncode == 0

    harness.wait_until(all_serve, 120, "a cluster")
    rebooted, *others = lab.instances()
    pids = [other.etcd_pids for other in others]

    def problems() -> str:
        summary = harness.summary_of(others[0])
        return " ".join(problem["what"] for problem in summary.get("problems", ()))

    bundles = {path: path.read_bytes() for path in (tmp_path / "ca.pem", tmp_path / "peer-ca.pem")}
    for path, content in bundles.items():
        path.write_bytes(BOM + content)
    harness.wait_until(lambda: "etcd would skip its certificate" in problems(), 90, "the cause in status")
    lab.reboot(rebooted.id)
    harness.wait_until(lambda: f"cannot reconnect to {rebooted.id}" in problems(), 90, "a member that is cut off")

    for path, content in bundles.items():
        path.write_bytes(content)
    harness.wait_until(all_serve, 90, "the member's return")
    assert [lab.instance(other.id).etcd_pids for other in others] == pids
