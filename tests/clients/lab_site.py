"""A lab with TLS, authentication, a load balancer and DNS, prepared for the clients by the blocks of their pages.

The agents have their default timing, and the balancer the module's health check. Launches and the drain are shorter
than on AWS.
"""

import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import yaml

from lab.client import Lab
from lab.spec import ZONE_ID, LabSpec, Pace
from tests.kit.etcd.versions import of_line
from tests.kit.lab.etcd_upgrade import images
from tests.kit.lab.harness import running_lab, summary_of, wait_until
from tests.kit.lab.namespace import network_of_its_own
from tests.kit.lab.shell import AS_OPERATOR, type_on, type_with_lab_tools
from tests.kit.manual.pages import Block, Blocks, tokens

SET_UP = ("kubernetes.md#set-up", "patroni.md#set-up")
ON_THE_PAGES = "prod.example.internal"
BALANCER_NAME, DNS_NAME = "lab.example.internal", "etcd.example.internal"
PASSWORD = "a-lab-password"
DRAIN_S = 25
WITHIN_S = 300


@dataclass(frozen=True)
class Site:
    lab: Lab
    folder: Path
    """Has the clients' certificates, settings, data and logs."""

    @property
    def resolver(self) -> Path:
        return self.folder / "resolv.conf"

    def type(self, script: str) -> str:
        """Type a test's own commands on an instance, and return their output."""
        return type_with_lab_tools(self.lab, "any", Block("a test", script))

    def issue_certificates(self, *blocks: Block) -> None:
        """Type blocks that issue the clients' certificates, and move those over the clients' files."""
        on = self.lab.instance("any")
        for block in blocks:
            type_on(self.lab, on.id, block, first=f"{AS_OPERATOR}\necho {PASSWORD} > patroni-password")
        for client in ("kube", "patroni"):
            (self.folder / client).mkdir(exist_ok=True)
            for file in (on.folder / client).iterdir():
                shutil.move(file, self.folder / client / file.name)

    def api_server_flags(self, name: str = BALANCER_NAME) -> list[str]:
        (flags,) = self._filled(SET_UP[0], "text", name)
        return flags.split()

    def patroni_settings(self, name: str = BALANCER_NAME) -> dict:
        first, by_dns = map(yaml.safe_load, self._filled(SET_UP[1], "yaml", name))
        if name == DNS_NAME:
            del first["etcd3"]["hosts"], first["etcd3"]["use_proxies"]
            first["etcd3"] |= by_dns["etcd3"]
        return first

    def wait_whole(self, without: frozenset[str] = frozenset()) -> None:
        """Wait for three instances that are in service, healthy targets, and whose agents say that all is well."""

        def is_whole() -> bool:
            instances = self.lab.instances()
            healthy = {name for name, state in self.lab.balancer().targets.items() if state == "healthy"}
            if len(instances) != 3 or healthy != {each.id for each in instances} or healthy & without:
                return False
            summaries = [summary_of(each) for each in instances]
            return all(each.get("health") == "healthy" and each["backups"]["protected"] for each in summaries)

        wait_until(is_whole, WITHIN_S, "a healthy cluster behind the balancer", 2)

    def _filled(self, section: str, language: str, name: str) -> Iterator[str]:
        """Yield a section's blocks in a language, with this lab's name, folders and password for the examples."""
        examples = {
            ON_THE_PAGES: name,
            "/etc/kubernetes/etcd": str(self.folder / "kube"),
            "/etc/patroni/etcd": str(self.folder / "patroni"),
            "PASSWORD": PASSWORD,
        }
        for where, token in tokens():
            if (where, token.info) == (section, language):
                yield re.sub("|".join(examples), lambda found: examples[found[0]], token.content)


@contextmanager
def prepared_site(folder: Path, line: str, blocks: Blocks, **timing: str) -> Iterator[Site]:
    """Run the lab on this line of etcd, in a network of its own. `blocks` begins with those of `SET_UP`."""
    spec = LabSpec(
        etcd=str(of_line(line).etcd),
        images=images(),
        balancer=True,
        launches_first=True,
        launch_hook_s=600,
        terminate_hook_s=600,
        keeps_versions=True,
        settings={
            "tls": {"mode": "ca"},
            "dns": {"zone_id": ZONE_ID, "name": DNS_NAME},
            "timing": {"drain": f"{DRAIN_S}s", **timing},
        },
        pace=Pace(balancer_second_s=1),
    )
    with network_of_its_own(), running_lab(spec, folder / "lab") as lab:
        site = Site(lab, folder / "clients")
        site.folder.mkdir()
        site.resolver.write_text(f"nameserver {lab.name_server()[0]}\n")
        site.wait_whole()
        site.issue_certificates(*(next(blocks) for _ in SET_UP))
        site.type("etcd-asg-agent auth enable --yes\netcd-asg-agent snapshot take")
        yield site
