"""Checks that a recovery and a restore test fit on this instance, at the database's size and at its quota."""

from __future__ import annotations

from collections.abc import Iterator

from agent.cli.doctor.finding import Finding, failure, ok, unknown, warning
from agent.cli.doctor.known import known
from agent.model.etcd.installation import Installation
from agent.model.host.needs import needs_of
from agent.model.known import Unknown
from agent.model.units import size
from agent.settings.schema import Settings
from agent.wiring.installation import LocalInstallation

IMPACTS = {
    "recovery-disk": "a recovery can fail for lack of space, and restore tests are skipped",
    "recovery-memory": "restore tests are skipped, and a recovery may be slow or run out of memory",
}
HERE = "this instance"
AS_ROOT = "run doctor as root"


def examine(settings: Settings) -> Iterator[Finding]:
    def database_bytes() -> int:
        try:
            return (settings.etcd.data_root / "data" / "member" / "snap" / "db").stat().st_size
        except FileNotFoundError:
            return 0

    has = known(lambda: LocalInstallation(settings).read(""))
    return check(has, known(database_bytes), tests=bool(settings.snapshots.drill_interval))


def check(has: Installation | Unknown, database_bytes: int | Unknown, *, tests: bool) -> Iterator[Finding]:
    """The need of memory is an estimate, so it fails no check."""
    if isinstance(has, Unknown) or isinstance(database_bytes, Unknown):
        why = next(each for each in (has, database_bytes) if isinstance(each, Unknown))
        yield from (unknown(name, why, "a recovery may not fit", AS_ROOT) for name in IMPACTS)
        return

    now, later = (needs_of(has, database_bytes, at_quota=each, tests=tests) for each in (False, True))
    for (name, impact), today, at_quota in zip(IMPACTS.items(), now, later, strict=True):
        if today is None or at_quota is None:
            yield unknown(name, "its size cannot be read", "a recovery may not fit", AS_ROOT)
        elif not today.is_met:
            found = f"with today's database of {size(database_bytes)}, {today.describe(HERE)}"
            yield (failure if today.is_disk else warning)(name, found, impact, today.remedy)
        else:
            found = f"it fits today; at the quota of {size(has.quota_bytes)}, {at_quota.describe(HERE)}"
            fix = f"{at_quota.remedy}, or lower etcd.quota_backend_bytes"
            yield ok(name, found) if at_quota.is_met else warning(name, found, f"at that size, {impact}", fix)
