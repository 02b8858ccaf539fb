"""Runs commands in the lab, and writes what they print into the manual, for `make outputs`.

A page asks for an output with `<!-- output: NAME -->` on the line above a `text` block. `NAME, head 3` and
`NAME, tail 3` keep only those lines. The lab's temporary paths become those of a real instance; nothing else is edited.
"""

import re
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory

from lab.client import Lab
from tests.kit.etcd import versions
from tests.kit.lab.harness import agent_status, wait_until
from tests.kit.lab.production import credentials_of, production_account, wait_healthy, with_a_client
from tests.kit.lab.shell import AS_OPERATOR, type_on
from tests.kit.manual.pages import PAGES, Block

SETTINGS = {"etcd": {"heartbeat_ms": 200, "election_ms": 2000}}
"""Long heartbeats suit a busy computer. The other timings are the defaults, because outputs show them."""

SLOT = re.compile(
    r"^(<!-- output: ([\w-]+)(?:, (head|tail) (\d+))? -->\n```text\n)(.*?)^```$", re.MULTILINE | re.DOTALL
)


def filled(page, outputs):
    """Return the page with these outputs in their blocks. Its other blocks stay."""

    def block(found):
        opening, name, end, count, _ = found.groups()
        if name not in outputs:
            return found[0]
        lines = [line.rstrip() for line in outputs[name].strip("\n").splitlines()]
        if end and int(count) < len(lines):
            lines = [*lines[: int(count)], "…"] if end == "head" else ["…", *lines[-int(count) :]]
        return opening + "\n".join([*lines, "```"])

    return SLOT.sub(block, page)


def etcd():
    return str(versions.default().folder / "etcd")


@dataclass(frozen=True)
class Session:
    """A shell on a lab's first running instance. `credentials` is the command that gives it AWS credentials."""

    lab: Lab
    credentials: str = AS_OPERATOR

    def shell(self, script):
        """Return what a script prints. Fails unless it succeeds."""
        instance = next(each for each in self.lab.instances() if each.reachable)
        said = type_on(self.lab, instance.id, Block("outputs", script), first=self.credentials)
        return said.replace(str(instance.disk), "/var/lib/etcd").replace(f"{instance.folder}/", "")

    def agent(self, words):
        return self.shell(f"etcd-asg-agent {words}")


@contextmanager
def cluster():
    """Yield the healthy production lab with its client, and a session with the operator's policy."""
    with TemporaryDirectory() as folder, production_account(Path(folder), etcd(), SETTINGS) as lab:
        lab.scale(3)
        wait_healthy(lab)
        with with_a_client(lab) as production:
            yield production, Session(lab, credentials_of(production.operator))


def wait_verdict(lab, health):
    def verdicts():
        statuses = (agent_status(each) or {} for each in lab.instances() if each.reachable)
        return {(each.get("summary") or {}).get("health") for each in statuses}

    wait_until(lambda: verdicts() == {health}, 180, f"the verdict {health}", every_s=1)


def everyday():
    with cluster() as (production, on):
        lab = production.lab
        on.shell("for key in app db cache; do etcd-asg-agent etcdctl put /config/$key replicas=3; done")
        on.shell("for n in $(seq 12); do printf %50000s | etcd-asg-agent etcdctl put /jobs/queue/$((n % 4)); done")
        on.agent("snapshot take")
        yield "snapshot-drill", on.agent("snapshot drill")
        yield "snapshot-list", on.agent("snapshot list")
        yield "space", on.agent("space")
        yield "status", on.agent("status")
        yield "clusters", on.agent("clusters")
        yield "doctor", Session(lab, credentials="").agent("doctor || true")  # its verdict depends on this computer
        on.shell("etcd-asg-agent etcdctl del --prefix /config/; etcd-asg-agent snapshot take")
        yield "deletions", on.agent("give-back --prefix /config/")
        yield "give-back", on.agent("give-back --prefix /config/ --from latest@17 --yes")
        wait_verdict(lab, "healthy")
        on.agent(f"replace {lab.instances()[-1].id} --yes")  # the history's sample ends with this
        yield "history", on.agent("history --since 2h")


if __name__ == "__main__":
    printed = dict(everyday())
    for path in PAGES.values():
        path.write_text(filled(path.read_text(encoding="utf-8"), printed), encoding="utf-8")
