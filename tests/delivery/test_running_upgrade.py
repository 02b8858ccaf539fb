"""A running member's package is upgraded from the last release, goes back, and is purged. etcd never notices."""

from agent import __version__
from tests.delivery.booted import booted, group_of_one, install, layered
from tests.delivery.lab_instance import configure, identity_on, pid, serves, way_to
from tests.delivery.marks import ON_THE_TREE
from tests.delivery.paths import PYTHON, the_deb
from tests.delivery.units import AGENT, ETCD
from tests.kit.etcd import versions
from tests.kit.lab.harness import wait_until
from tests.kit.releases import LAST_RELEASE

pytestmark = ON_THE_TREE

BACKOFF = "usr/lib/systemd/system/etcd-asg-agent.service.d/backoff.conf"


def test_a_member_is_upgraded_goes_back_and_keeps_its_data_and_keys_after_a_purge(debian, tmp_path):
    released, ours = the_deb(LAST_RELEASE.name), the_deb()
    with (
        group_of_one(tmp_path / "lab", tls={"mode": "ca"}) as lab,
        layered(debian.tree, tmp_path / "machine") as root,
    ):
        (instance,) = lab.instances()
        install(root, released, *versions.default().folder.iterdir())
        configure(root, lab, instance)
        with booted(root, "etcd-upgrade", f"--bind-ro={ours}:/root/{ours.name}") as machine:

            def command(*words):
                return machine.run("env", *way_to(lab, instance), "etcd-asg-agent", *words).stdout

            def switch_to(package, version):
                command("etcdctl", "put", f"before {version}", "kept")
                agent = pid(machine, AGENT)
                machine.run("dpkg", "--install", f"/root/{package.name}")
                wait_until(lambda: pid(machine, AGENT) not in (0, agent) and serves(machine), 90, "the next agent")

                assert version in command("--version")
                assert machine.run("cat", f"/proc/{pid(machine, AGENT)}/cmdline").stdout.startswith(PYTHON)
                assert (pid(machine, ETCD), identity_on(machine)) == member
                assert command("etcdctl", "get", f"before {version}", "--print-value-only") == "kept\n"
                assert (root / BACKOFF).exists() == (debian.target == "debian13")

            wait_until(lambda: serves(machine), 90, "a cluster that serves")
            member = pid(machine, ETCD), identity_on(machine)
            switch_to(ours, __version__)
            switch_to(released, LAST_RELEASE.name)
            switch_to(ours, __version__)
            machine.run("dpkg", "--purge", "etcd-asg-agent")
            assert list(root.glob("opt/*")) == []
            assert not (root / BACKOFF).parent.exists()
            assert (root / "var/lib/etcd/data/member/snap/db").exists()
            assert list(root.glob("var/lib/etcd-asg-agent-tls/**/*.key"))
