"""`make bench`: how fast the agent forms and replaces beside a bare etcd, and what an idle cluster costs.

    python -m tools.bench [forming] [replacing] [moving] [snapshotting] [recovering] [archive] [keys] [listing] [idle]
                          [give-back] [past] [losing] [latency] [restore-test] [outages] [total-loss]
    BENCH_ROUNDS=10 BENCH_IDLE_S=300 BENCH_SIZES_MB=100,1000  how long (`forming`: 4 x the rounds), with how much data
    BENCH_MOVING_MB=100,1000 BENCH_MOVING_ROUNDS=5            `moving`: the sizes, and the rounds at each
    BENCH_SNAPSHOT_MB=1000                                    the database of `snapshotting`
    BENCH_RECOVERY_MB=200,2000 BENCH_RECOVERY_ROUNDS=1        `recovering`: the sizes, and the rounds at each
    BENCH_RECOVERY_KINDS=two,all                              `recovering`: what is lost; there is also `replay`
    BENCH_TOTAL_LOSS_MB=2000,8000 BENCH_TOTAL_LOSS_ROUNDS=3,1 `total-loss`: the sizes, and the rounds at each
    BENCH_SHIPPING_S=20                                       `archive`: how long each load lasts
    BENCH_LOG_CHUNKS=300 BENCH_LOG_MB=100 BENCH_LOG_ROUNDS=1  `archive`: the log, the database below it, and rounds
    BENCH_PAST_HOURS=122,1220 BENCH_PAST_MB=500               `past`: the log archives' lengths, and the large snapshot
    BENCH_KEYS=1000000 BENCH_KEYS_ROUNDS=5                    `keys`: how many (1 kB each), and rounds
    BENCH_KEYS_COMMANDS=space,growth,prefix,export,diff       `keys`: what runs; `growth` is `space` with two snapshots
    BENCH_LATENCY_KEYS=1000000 BENCH_LATENCY_ROUNDS=3         `latency`: how many keys (200 B each), and rounds
    BENCH_RESTORE_TEST_MB=2000                                the database of `restore-test`
    BENCH_GIVE_BACK_KEYS=100000                               `give-back`: the larger of its two sizes
    BENCH_LIMITS=off                                          `losing`: go on above a limit, for a busy machine
    BENCH_PEER=PATH                                           a peer to form beside us: see `tools.bench.forming`

Machines are noisy: compare the ratios of one run, in which the two sides take turns. Each `measure` says whether
it drops a first round. The rows go into dist/bench/results.md, or into docs/reference/benchmarks.md.
"""

import os
import platform
import sys
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path

from tests.kit.etcd import versions
from tools.bench import (
    forming,
    giving_back,
    idle,
    keys,
    latency,
    listing,
    losing,
    moving,
    outages,
    past,
    recovering,
    replacing,
    replaying,
    restore_testing,
    shipping,
    snapshotting,
    total_loss,
)
from tools.bench.report import Table, document_of, write_section


def main() -> int:
    """Run what was named, print the tables and keep them in the document."""
    etcd = versions.default()
    rounds = int(os.environ.get("BENCH_ROUNDS", "10"))
    idle_s = float(os.environ.get("BENCH_IDLE_S", "300"))
    sizes_mb = [int(size) for size in os.environ.get("BENCH_SIZES_MB", "100,1000").split(",")]
    recovering_mb = [int(size) for size in os.environ.get("BENCH_RECOVERY_MB", "200,2000").split(",")]
    recovering_rounds = int(os.environ.get("BENCH_RECOVERY_ROUNDS", "1"))
    losses = os.environ.get("BENCH_RECOVERY_KINDS", "two,all").split(",")
    total_loss_mb = map(int, os.environ.get("BENCH_TOTAL_LOSS_MB", "2000,8000").split(","))
    total_loss_rounds = map(int, os.environ.get("BENCH_TOTAL_LOSS_ROUNDS", "3,1").split(","))
    moving_mb = [int(size) for size in os.environ.get("BENCH_MOVING_MB", "100,1000").split(",")]
    peer = os.environ.get("BENCH_PEER")
    shipping_s = float(os.environ.get("BENCH_SHIPPING_S", "20"))
    log_rounds = int(os.environ.get("BENCH_LOG_ROUNDS", "1"))
    log_chunks, log_mb = int(os.environ.get("BENCH_LOG_CHUNKS", "300")), int(os.environ.get("BENCH_LOG_MB", "100"))
    key_count, key_rounds = int(os.environ.get("BENCH_KEYS", "1000000")), int(os.environ.get("BENCH_KEYS_ROUNDS", "5"))
    key_commands = os.environ.get("BENCH_KEYS_COMMANDS", ",".join(keys.COMMANDS)).split(",")
    past_hours = [int(hours) for hours in os.environ.get("BENCH_PAST_HOURS", "122,1220").split(",")]
    benches: dict[str, Callable[[], Table | tuple[Table, ...]]] = {
        "forming": lambda: forming.measure(etcd, 4 * rounds, Path(peer) if peer else None),
        "replacing": lambda: replacing.measure(etcd, rounds, sizes_mb),
        "moving": lambda: moving.measure(etcd, int(os.environ.get("BENCH_MOVING_ROUNDS", "5")), moving_mb),
        "snapshotting": lambda: snapshotting.measure(etcd, rounds, int(os.environ.get("BENCH_SNAPSHOT_MB", "1000"))),
        "recovering": lambda: recovering.measure(etcd, recovering_rounds, *recovering_mb, kinds=losses),
        "total-loss": lambda: total_loss.measure(etcd, dict(zip(total_loss_mb, total_loss_rounds, strict=True))),
        "archive": lambda: (
            shipping.measure(etcd, shipping_s),
            replaying.measure(etcd, log_rounds, log_chunks, log_mb),
        ),
        "losing": lambda: losing.measure(etcd, rounds),
        "past": lambda: past.measure(etcd, past_hours, int(os.environ.get("BENCH_PAST_MB", "500"))),
        "keys": lambda: keys.measure(etcd, key_rounds, key_count, key_commands),
        "give-back": lambda: giving_back.measure(etcd, 5, int(os.environ.get("BENCH_GIVE_BACK_KEYS", "100000"))),
        "latency": lambda: latency.measure(
            etcd, int(os.environ.get("BENCH_LATENCY_ROUNDS", "3")), int(os.environ.get("BENCH_LATENCY_KEYS", "1000000"))
        ),
        "restore-test": lambda: restore_testing.measure(etcd, int(os.environ.get("BENCH_RESTORE_TEST_MB", "2000"))),
        "outages": lambda: outages.measure(),  # noqa: PLW0108 - the manual's test finds the names by this form
        "listing": lambda: listing.measure(rounds),
        "idle": lambda: idle.measure(etcd, idle_s),
    }
    named = sys.argv[1:] or list(benches)
    unknown = sorted(set(named) - set(benches))
    if unknown:
        print(f"no benchmark {', '.join(unknown)}; there are {', '.join(benches)}", file=sys.stderr)
        return 2
    where = f"etcd {etcd}, Python {platform.python_version()}, {os.cpu_count()} cores, {datetime.now(UTC):%Y-%m-%d}"
    for name in named:
        found = benches[name]()
        tables = (found,) if isinstance(found, Table) else found
        print(*(f"\n{each.text()}" for each in tables), f"({where})", sep="\n", flush=True)
        write_section(document_of(name), name, tables, where)
    return 0


if __name__ == "__main__":
    sys.exit(main())
