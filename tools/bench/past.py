"""Time, processor time and S3 requests of each command that reads the log archive, as an operator types it.

The bucket is `generated_bucket`'s, and the commands find it by `--cluster`. A lab has the rest of AWS, with one
instance on which no agent runs. `give-back` compares with an empty etcd.
`doctor` is left out: it runs only on an instance, and lists a fixed number of chunks.
A command's answer must be the one that `History` computes, or the benchmark fails.
"""

import os
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

from agent.model.etcd.versions import dotted, minor_of
from lab.client import Lab
from lab.spec import LabSpec
from tests.kit.etcd.cluster import running
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.lab.harness import AS_OPERATOR
from tools.bench import command, generated_bucket, sink
from tools.bench.generated_bucket import LAB, LATENCY_S, REPLACEMENT, ROOT
from tools.bench.generated_history import (
    FILLER_BYTES,
    LEASES,
    NAMESPACE,
    PREFIX,
    History,
    lease_key,
    lease_value,
)
from tools.bench.report import Table


@dataclass(frozen=True)
class Case:
    """A command, and what its output must have. In `typed`, each word of `values` stands for its value."""

    typed: str
    answer: tuple[str, ...]

    def words(self, values: Mapping[str, object]) -> list[str]:
        return [str(values.get(word, word)) for word in self.typed.split()]


def measure(etcd: EtcdVersion, hours: Sequence[int], large_mb: int) -> Table:
    """Run each command once on an archive of each length, and on the first with large snapshots."""
    if min(hours) < 6:
        raise SystemExit("BENCH_PAST_HOURS takes 6 hours or more")
    archives = {f"{each:,} hours": (each, 0) for each in hours} | {f"{large_mb:,} MB": (hours[0], large_mb)}
    with tempfile.TemporaryDirectory(prefix="bench-") as name, running(etcd.etcd, Path(name), 1) as empty:
        spec = LabSpec(instances=1, first_ids=(REPLACEMENT,), etcd=str(etcd.etcd), agent_command=("sleep", "infinity"))
        lab = Lab.start(spec, Path(name) / "lab", lifeline=True)
        try:
            path = os.pathsep.join((str(etcd.etcd.parent), os.environ["PATH"]))
            environment = sink.environment(lab.endpoint) | AS_OPERATOR | {"PATH": path}
            member = empty.servers[0].client_url
            columns = [dict(_costs(etcd, *archive, member, environment, Path(name))) for archive in archives.values()]
        finally:
            lab.down()

    return Table(
        title="Commands that read the log archive",
        how="One round. Seconds, processor seconds with the temporary etcd, and requests to S3,"
        f" which answers each after {LATENCY_S * 1000:.0f} ms. The archive has a chunk of ten entries for each second."
        f" The last column has {hours[0]:,} hours too, and the others have snapshots of a few pages."
        " RECENT is 50 minutes ago, just before the prefix was deleted. REVISION is that of RECENT."
        " OLD is four days ago, or less in a shorter archive, just before the namespace was deleted."
        " It is the worst time: an hour of chunks after the snapshot OLDER.",
        columns=("command", *archives),
        rows=tuple((f"`{typed}`", *(column[typed] for column in columns)) for typed in columns[0]),
    )


def _costs(
    etcd: EtcdVersion, hours: int, size_mb: int, member: str, environment: dict[str, str], folder: Path
) -> Iterator[tuple[str, str]]:
    """Run and check each command on one archive, and yield it with its cell of the table."""
    line = minor_of(str(etcd))
    assert line is not None
    history = History.until(datetime.now(UTC), hours, f"{dotted(line)}.0")
    fillers = size_mb * 1_000_000 // FILLER_BYTES
    values, cases = _cases(history, fillers)
    values |= {"FILE": folder / "saved.db", "MEMBER": member}
    cluster = f"--cluster=s3://{LAB.bucket}/{ROOT.rstrip('/')}"
    with generated_bucket.running(history, fillers) as (url, _):
        for case in cases:
            with sink.counting(url) as requests:
                ran = command.run((*case.words(values), cluster), environment | {"AWS_ENDPOINT_URL_S3": url}, folder)
            (folder / "saved.db").unlink(missing_ok=True)

            said = ran.err + ran.out
            assert ran.code == 0, f"`{case.typed}` has failed: {said}"
            for expected in case.answer:
                assert expected in said, f"`{case.typed}` does not say {expected!r}: {said}"

            cell = f"{ran.seconds:.1f} s, {ran.cpu_seconds:.1f} s, {requests[0]:,}"
            print(f"past, {hours:,} hours, {size_mb:,} MB, {case.typed}: {cell}", flush=True)
            yield case.typed, cell


def _cases(history: History, fillers: int) -> tuple[dict[str, object], list[Case]]:
    """Return the values of the commands' words in capitals, and the commands."""
    end, recent, old = history.end, history.prefix_deleted - 1, history.days_ago
    snapshots, oldest_chunk = generated_bucket.kept_snapshots(history)
    older = history.snapshot_name(max(second for second in snapshots if second <= old))
    values: dict[str, object] = {
        "RECENT": history.time(recent).isoformat(),
        "OLD": history.time(old).isoformat(),
        "OLDER": older,
        "REVISION": history.revision(recent),
        "KEY": lease_key(0).decode(),
    }

    def at(second: int) -> str:
        return f"at revision {history.revision(second)}"

    def saved(second: int) -> tuple[str, ...]:
        return f"{at(second)}\n", f"keys  {fillers + len(history.records(second)):,}\n", ", verified\n"

    def renewed(second: int) -> str:
        return lease_value(second).decode()

    terminating = f"began with revision {history.revision(old) + LEASES + 1}"  # after the next second's renewals
    return values, [
        Case(f"give-back --prefix {PREFIX}", (f"2 keys deleted {at(history.prefix_deleted)}",)),
        Case(
            f"give-back --prefix {PREFIX} --from RECENT --dry-run --endpoint MEMBER", (at(recent), "To write: 2 keys")
        ),
        Case(f"give-back --namespace {NAMESPACE} --dry-run --endpoint MEMBER", (terminating, "To write: 2 keys")),
        Case("snapshot list", (str(older), f"{history.time(oldest_chunk):%F %X} UTC to {history.time(end):%F %X}")),
        Case("snapshot save FILE", saved(end)),
        Case("snapshot save FILE --at OLD", saved(old)),
        Case("snapshot save FILE --as-of RECENT", saved(recent - 1)),  # S3 may have stored that second's chunk later
        Case("snapshot get KEY", (at(end), renewed(end))),
        Case("snapshot get KEY --from RECENT", (at(recent), renewed(recent))),
        Case("snapshot export --prefix /registry/leases/", (f"{LEASES} keys of", at(end), renewed(end))),
        Case(f"snapshot export --prefix {PREFIX} --from REVISION", ("2 keys of", at(recent))),
        Case("snapshot diff RECENT now", (at(recent), f"{at(end)}: 0 added, {LEASES} changed, 2 deleted")),
        Case("snapshot drill", ("passed  ", f"replays to revision {history.revision(end)}")),
        Case("snapshot drill OLDER", (f"passed  {older}", "replays to revision")),
        Case("status", ("log archive  newest chunk", f"; {len(snapshots)} kept")),
        Case("snapshot prune --dry-run", (f"0 would be deleted, {len(snapshots)} kept", "\n0 chunks")),
        Case("recover --from latest --dry-run", (f"at least revision {history.revision(end)}", "(latest)")),
        Case("recover --at RECENT --dry-run", (f"(revision {history.revision(recent)} of generation 1)",)),
        Case(
            "snapshot take --at REVISION", (f"snapshots/000000/{history.revision(recent):020d}",)
        ),  # it writes, so last
    ]
