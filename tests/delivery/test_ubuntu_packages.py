"""The packages for Ubuntu, as far as a machine without Ubuntu's archive can test them.

Each runs on a booted Debian 13, with conda-forge's build of its Python. That shows nothing of Ubuntu's own packages.
"""

import subprocess
from pathlib import Path

import pytest

from tests.delivery.booted import booted, group_of_one, install, layered
from tests.delivery.lab_instance import configure, pid, serves, way_to
from tests.delivery.marks import ON_THE_TREE
from tests.delivery.paths import CACHE, DEBIAN_13
from tests.delivery.units import AGENT
from tests.kit.checkout import ROOT
from tests.kit.etcd import versions
from tests.kit.lab.harness import wait_until

pytestmark = ON_THE_TREE


def provide(root: Path, python: str) -> None:
    """Install this Python in the tree, with an empty package of its name for the agent's package to depend on."""
    subprocess.run(["cp", "-a", (ROOT / ".cache/tools" / python).resolve(), root / "opt" / python], check=True)
    (root / "usr/bin" / python).symlink_to(f"/opt/{python}/bin/{python}")

    control = root.parent / python / "DEBIAN/control"
    control.parent.mkdir(parents=True)
    control.write_text(f"Package: {python}\nVersion: 1\nArchitecture: all\nMaintainer: test\nDescription: test\n")
    package = root.parent / f"{python}.deb"
    subprocess.run(["dpkg-deb", "--build", root.parent / python, package], check=True, capture_output=True)
    install(root, package)


@pytest.mark.parametrize(
    ("target", "python"),
    [pytest.param("ubuntu26.04", "python3.14", marks=pytest.mark.tier("release")), ("ubuntu24.04", "python3.12")],
)
def test_it_runs_a_member_and_restores_its_snapshot(target: str, python: str, tmp_path: Path) -> None:
    (package,) = (CACHE / "ubuntu").glob(f"*~{target}_*.deb")
    with group_of_one(tmp_path / "lab") as lab, layered(DEBIAN_13.tree, tmp_path / "machine") as root:
        (instance,) = lab.instances()
        provide(root, python)
        install(root, package, *versions.default().folder.iterdir())
        configure(root, lab, instance)
        with booted(root, "etcd-ubuntu") as machine:
            wait_until(lambda: serves(machine), 90, "a cluster that serves")
            assert machine.run("cat", f"/proc/{pid(machine, AGENT)}/cmdline").stdout.startswith(f"/usr/bin/{python}")

            def has_restored() -> bool:
                status = machine.run("env", *way_to(lab, instance), "etcd-asg-agent", "status", check=False)
                return "restore test passed" in " ".join(status.stdout.split())

            wait_until(has_restored, 180, "a restore test that passes", every_s=3)
