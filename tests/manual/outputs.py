"""Runs commands in the lab, and writes what they print into the manual, for `make outputs`.

A page asks for an output with `<!-- output: NAME -->` on the line above a `text` block. `NAME, head 3` and
`NAME, tail 3` keep only those lines. The lab's temporary paths become those of a real instance; nothing else is edited.
Arguments choose among the `SCENES`.
"""

import re
import sys
import tempfile
from contextlib import ExitStack, contextmanager
from pathlib import Path

from agent.lab import old_cluster
from agent.lab.spec import LabSpec
from tests.kit import prometheus
from tests.kit.etcd import versions
from tests.kit.lab import recovery
from tests.kit.lab.handover import OLD_TIMING, Scene
from tests.kit.lab.harness import agent_status, all_ready, wait_until
from tests.kit.lab.moves import from_copy, wait_ready
from tests.kit.lab.named_clusters import succeeded
from tests.kit.lab.observation import checked_lab
from tests.kit.lab.shell import AS_OPERATOR, type_on
from tests.kit.lab.two_sites import two_sites
from tests.kit.manual.pages import PAGES, Block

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


@contextmanager
def group(settings, **features):
    """Yield a lab with the pages' example names. Its long heartbeats suit a busy computer."""
    settings = {"etcd": {"heartbeat_ms": 200, "election_ms": 2000}, **settings}
    names = {"cluster": "prod", "bucket": "acme-etcd", "etcd": etcd()}
    spec = LabSpec(settings=settings, launch_hook_s=300, terminate_hook_s=300, keeps_versions=True, **names, **features)
    with tempfile.TemporaryDirectory() as folder, checked_lab(spec, Path(folder) / "lab") as lab:
        protected = {"AutoScalingGroupName": "prod", "DeletionProtection": "prevent-all-deletion"}
        lab.aws("autoscaling").update_auto_scaling_group(**protected)  # or `status` soon shows a hazard
        yield lab


@contextmanager
def cluster(settings, **features):
    """Yield such a lab once its cluster is healthy."""
    with group(settings, **features) as lab:
        wait_until(lambda: all_ready(lab), 120, "three ready instances")
        recovery.wait_snapshot(lab, 1)
        wait_verdict(lab, "healthy")
        yield lab


def wait_verdict(lab, health):
    def verdicts():
        statuses = (agent_status(each) or {} for each in lab.instances() if each.reachable)
        return {(each.get("summary") or {}).get("health") for each in statuses}

    wait_until(lambda: verdicts() == {health}, 180, f"the verdict {health}", every_s=1)


def shell(lab, script, code=0):
    """Return what a script prints on the first running instance. Fails on another exit code."""
    instance = next(each for each in lab.instances() if each.reachable)
    said = type_on(lab, instance.id, Block("outputs", script), first=AS_OPERATOR, code=code)
    return said.replace(str(instance.disk), "/var/lib/etcd").replace(f"{instance.folder}/", "")


def agent(lab, words, code=0):
    return shell(lab, f"etcd-asg-agent {words}", code)


def everyday():
    with cluster({}) as lab:
        shell(lab, "for key in app db cache; do etcdctl put /config/$key replicas=3; done")
        shell(lab, "for n in $(seq 12); do printf %50000s | etcdctl put /jobs/queue/$((n % 4)); done")
        agent(lab, "snapshot take")
        yield "snapshot-drill", agent(lab, "snapshot drill")
        yield "snapshot-list", agent(lab, "snapshot list")
        yield "snapshot-save", agent(lab, "snapshot save backup.db")
        yield "snapshot-get", agent(lab, "snapshot get /config/app")
        yield "space", agent(lab, "space")
        yield "status", agent(lab, "status")
        yield "clusters", agent(lab, "clusters")
        yield "config-check", agent(lab, "config check")
        yield "doctor", agent(lab, "doctor || true")  # its verdict depends on this computer
        shell(lab, "etcdctl del --prefix /config/; etcd-asg-agent snapshot take")
        yield "deletions", agent(lab, "give-back --prefix /config/")
        yield "give-back", agent(lab, "give-back --prefix /config/ --from latest@16 --yes")
        yield "hold-on", agent(lab, "hold on --why 'moving the volumes, ticket 4711'")
        yield "hold-off", agent(lab, "hold off")
        yield "switchover", agent(lab, "switchover")
        wait_verdict(lab, "healthy")
        yield "restart", agent(lab, "restart --yes")
        wait_verdict(lab, "healthy")
        yield "replace", agent(lab, f"replace {lab.instances()[-1].id} --yes")
        yield "history", agent(lab, "history --since 2h")


def recoveries():
    with cluster({}) as lab:
        moment = shell(lab, "etcdctl put /config/app right >/dev/null; sleep 5; date -u +%FT%TZ").strip()
        shell(lab, "sleep 2; etcdctl put /config/app wrong; sleep 3")
        yield "recover-at", agent(lab, f"recover --at {moment} --yes --replace-living-cluster")
        recovery.wait_recovered(lab, 2)
        recovery.wait_snapshot(lab, 2)
        wait_verdict(lab, "healthy")
        yield "status-recovered", agent(lab, "status")
        lab.stop(lab.instance("follower").id)
        wait_verdict(lab, "degraded")
        yield "status-degraded", shell(lab, "sleep 10; etcd-asg-agent status")
        lab.stop(lab.instance("follower").id)
        yield "status-no-quorum", shell(lab, "sleep 30; etcd-asg-agent status")


def sites():
    spec = LabSpec(instances=1, cluster="prod", bucket="acme-etcd", etcd=etcd())
    with (
        tempfile.TemporaryDirectory() as folder,
        two_sites(Path(folder), spec, cluster="prod-north", instances=1) as both,
    ):
        wait_ready(both)
        shell(both.old, "etcdctl put /config/app replicas=3; etcd-asg-agent snapshot take")
        both.replicator.catch_up()
        words = (each for each in from_copy(both) if each != "--json")
        yield "recover-from-copy", succeeded(both.operator.run(*words))


def options():
    with cluster({"tls": {"mode": "ca"}}, kept_volumes=True) as lab:
        yield "volumes-list", agent(lab, "volumes list")
        yield "upgrade-done", agent(lab, f"upgrade plan --to {versions.default_line()}")
        yield "endpoint-health", shell(lab, "etcdctl endpoint health")
        yield "tls-issue", agent(lab, "tls issue --client app --machine web-1 --out ./app")
        yield "tls-status", agent(lab, "tls status")
        shell(lab, "etcdctl role add app; etcdctl role grant-permission app --prefix readwrite /app/")
        shell(lab, "etcdctl user add app --no-password; etcdctl user grant-role app app")
        yield "auth-enable", agent(lab, "auth enable --yes")
        yield "auth-status", agent(lab, "auth status")
        yield "auth-disable", agent(lab, "auth disable --yes")
        yield "scraped", scraped(lab)
        yield "tls-rotate", agent(lab, "tls rotate")


def scraped(lab):
    """Return the answer to the monitoring page's query, from a Prometheus with that page's configuration."""
    query = 'sum by (job) (up{job=~"prod|prod-etcd"})'
    with prometheus.scraping(lab, prometheus.without_tls(), lab.folder.parent) as server:
        wait_until(lambda: server.query(query, by="job") == {"prod": 3, "prod-etcd": 3}, 120, "six targets", every_s=1)
        url = f"http://{server.host}:{prometheus.PORT}"
        return shell(lab, f"{prometheus.program('promtool')} query instant {url} '{query}'")


def migrations():
    with group({}, hold=old_cluster.HOLD) as lab, ExitStack() as stack:
        scene = Scene(lab, etcd(), stack)
        old_cluster.start(lab, old_cluster.names(3), etcd(), "http", OLD_TIMING)
        scene.leader()
        wait_until(lambda: sum(each.agent_listens() for each in lab.instances()) == 3, 120, "three agents")
        urls = " ".join(scene.urls)
        yield "adopt-dry-run", agent(lab, f"adopt {urls} --dry-run")
        yield "adopt", agent(lab, f"adopt {urls} --yes")
        yield "adopt-status", agent(lab, "adopt status")
        yield "adopt-finish", agent(lab, "adopt --finish --yes")
        wait_verdict(lab, "healthy")
        yield "release", scene.release(*scene.add_servers("a", "b", "c"))
        yield "release-finish", agent(lab, "release --finish --yes")


SCENES = {each.__name__: each for each in (everyday, recoveries, sites, options, migrations)}

if __name__ == "__main__":
    for scene in sys.argv[1:] or SCENES:
        printed = dict(SCENES[scene]())
        for path in PAGES.values():
            path.write_text(filled(path.read_text(encoding="utf-8"), printed), encoding="utf-8")
