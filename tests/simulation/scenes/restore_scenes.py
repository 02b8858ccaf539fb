"""Scenes for `recover --from-copy`, `--planned` and `--as-of`, their faults, and what is true afterwards."""

import re
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import cache, partial

from botocore.exceptions import ConnectionClosedError, ReadTimeoutError

from agent.model.bucket.sites import COPY_TAG
from agent.model.faults import Unavailable
from agent.model.known import UnknownReason
from tests.simulation.simulator import copies
from tests.simulation.simulator.fakes.fake_s3 import SimS3, s3_error
from tests.simulation.simulator.logs import Entry, Lineage
from tests.simulation.simulator.operators.sites import ACCOUNT, Effect, Fault, Killed, Process, Site, Sites

SURE = ("--yes", "--replace-living-cluster")
FROM_COPY = ("recover", "--from-copy", "s3://copy/etcd/prod", *SURE)
SETTLES_S = 30
"""Long enough for the agents to read a record, and to start or restart a cluster."""


# ---- the scenes


@dataclass
class Scene:
    sites: Sites
    words: tuple[str, ...]
    saved: set[Entry] | None  # the old cluster's writes that the plan keeps; None: all
    manual: str  # what it says to do after a kill

    def recover(self, who: str, faults: dict[int, Fault] | None = None) -> Process:
        return Process(self.sites, who, faults).run(self.sites.new, *self.words)


def serving_site() -> Site:
    site = Site("old", "eu-west-1")
    site.run_until(site.whole, within=120)
    site.archive_promises.catches_up(within=120)
    site.run(10)
    return site


def from_copy(old: Site | None = None) -> Scene:
    """The old site still serves, and has more than its copy."""
    old = old or serving_site()
    sites = Sites(old, Site("new", "eu-north-1", old))
    sites.buckets["copy"] = SimS3(old, {COPY_TAG: f"{ACCOUNT}/eu-west-1/old"})
    sites.run(5)
    return Scene(sites, FROM_COPY, old.archive_promises.restorable(1), "run it again")


def planned(old: Site | None = None) -> Scene:
    return replace(from_copy(old), words=(*FROM_COPY, "--planned"), saved=None, manual="run it again")


def planned_to_undo() -> Scene:
    return replace(planned(), manual="`hold off` at the old site; if `history` shows the move, run it again")


def planned_again() -> Scene:
    """An earlier run was killed right before the fence, so this one has other writes."""
    scene, fence = planned(), with_writes(planned)[1].index("old/generations/000002.json")
    scene.recover("dee", {fence - 1: kill})
    scene.sites.run(5)
    return scene


def as_of(site: Site | None = None) -> Scene:
    """The backups are deleted, a snapshot is forged, and the cluster is on hold, as the manual advises."""
    site = site or serving_site()
    sites, time, real = Sites(site, site), site.now.replace(microsecond=0), site.newest_manifest()
    saved = site.archive_promises.restorable(1, time)
    sites.run(2)
    sites.buckets["old"].delete_backups()
    forged = replace(real, name=replace(real.name, taken_at=time + timedelta(days=365)))
    site.store(forged.name.data_key, forged.sha256)
    site.store(forged.name.manifest_key, forged.to_json())
    site.hold()
    return Scene(
        sites, ("recover", "--as-of", time.isoformat(), *SURE), saved, "run it again, unless `status` shows it"
    )


@cache
def with_writes(begin: Callable[[], Scene]) -> tuple[Scene, list[str]]:
    scene = begin()

    def undisturbed() -> list[str]:
        done = scene.recover("ann")
        assert done.code == 0, done.screen.getvalue()
        return done.writes

    return scene, copies.of_everything(scene.sites.old, undisturbed)[0]


# ---- the faults

NO_ANSWER = {"aws": ReadTimeoutError(endpoint_url="s3"), "etcd": Unavailable(UnknownReason.TIMEOUT, "no answer")}


def service_of(process: Process) -> str:
    return "etcd" if process.writes[-1] == "etcd" else "aws"


def kill(process: Process, effect: Effect) -> None:
    effect()
    process.errors = dict.fromkeys(NO_ANSWER, Killed())
    raise Killed


def ctrl_c(process: Process, effect: Effect) -> None:
    effect()
    raise KeyboardInterrupt


def lost_request(process: Process, effect: Effect) -> None:
    raise NO_ANSWER[service_of(process)]


def lost_reply(process: Process, effect: Effect) -> None:
    effect()
    lost_request(process, effect)


def closed_connection(process: Process, effect: Effect) -> None:
    """Unlike after a timeout, the write is sent again."""
    effect()
    raise (NO_ANSWER | {"aws": ConnectionClosedError(endpoint_url="s3")})[service_of(process)]


def lost_network(process: Process, effect: Effect) -> None:
    process.errors = NO_ANSWER
    lost_reply(process, effect)


def expired_credentials(process: Process, effect: Effect) -> object:
    process.errors = {"aws": s3_error("ExpiredToken", 400)}
    process.request(service_of(process))
    return effect()


def denial(process: Process, effect: Effect) -> object:
    if service_of(process) == "aws":
        raise s3_error("AccessDenied", 403)
    return effect()


def stall(process: Process, effect: Effect, meanwhile: Callable[[], Process | None]) -> object:
    if colleague := meanwhile():
        check_claims(colleague)
    serving(process.sites)
    return effect()


def hold_off(process: Process, effect: Effect) -> object:
    return stall(process, effect, partial(hold, process.sites, "off"))


def hold_on(process: Process, effect: Effect) -> object:
    return stall(process, effect, partial(hold, process.sites, "on", "--why", "maintenance"))


def overwritten_hold(process: Process, effect: Effect) -> object:
    """A `hold off` that cannot read the hold overwrites it, whatever it is."""
    return stall(process, effect, process.sites.old.release)


def second_run(process: Process, effect: Effect) -> object:
    return stall(process, effect, partial(Process(process.sites, "cy").run, process.sites.new, *process.words))


def hold(sites: Sites, *words: str) -> Process:
    return Process(sites, "cy").run(sites.old, "hold", *words)


FAILURES = (kill, ctrl_c, lost_request, lost_reply, closed_connection, lost_network, expired_credentials, denial)
COLLEAGUES = (hold_off, hold_on, overwritten_hold, second_run)


# ---- the truth


def is_fenced(sites: Sites) -> bool:
    return sites.old.newest().move is not None


def is_restored(sites: Sites) -> bool:
    return any(each.seed for each in sites.new.records.values())


def clusters(sites: Sites) -> list[Lineage]:
    """Return all that ever ran, the original first."""
    return [each for site in sites.all for each in site.lineages.values()]


def serving(sites: Sites) -> list[Lineage]:
    """Return the clusters that take writes once the agents have settled."""
    for _ in range(SETTLES_S // 5):
        before = {each: each.writes for each in clusters(sites)}
        sites.run(5)
        found = [each for each in clusters(sites) if each.writes > before.get(each, 0)]
        if len(found) == 1 and found[0].token == (sites.new if is_restored(sites) else sites.old).newest().token:
            break
    return found


CLAIMS: dict[str, Callable[[Sites], bool]] = {
    "no record was written|is cancelled\\.": lambda sites: not is_fenced(sites) and not is_restored(sites),
    "takes writes again": lambda sites: sites.old.leader(old := clusters(sites)[0]) and not old.alarms,
    "is still on hold|still pauses the agents": lambda sites: sites.old.held_since is not None,
    "site is fenced": is_fenced,
    "old site is not fenced": lambda sites: not is_fenced(sites),
    r"generation \d+ is written": is_restored,
}


def last_lines(process: Process) -> str:
    """Return what follows the plan."""
    return re.split(r"(?m)^  [-!] .*$", process.screen.getvalue())[-1].lower()


def check_claims(process: Process) -> None:
    for claim, is_true in CLAIMS.items():
        assert not re.search(claim, last_lines(process)) or is_true(process.sites), f"untrue: {claim}"
