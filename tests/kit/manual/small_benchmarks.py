"""The sizes at which a test runs `make bench`."""

SMALL_BENCHMARKS = {
    "BENCH_ROUNDS": "1",
    "BENCH_LIMITS": "off",
    "BENCH_IDLE_S": "20",
    "BENCH_SIZES_MB": "0",
    "BENCH_SNAPSHOT_MB": "10",
    "BENCH_RECOVERY_MB": "5",
    "BENCH_RECOVERY_ROUNDS": "1",
    "BENCH_RECOVERY_KINDS": "two,replay",
    "BENCH_SHIPPING_S": "3",
    "BENCH_LOG_CHUNKS": "3",
    "BENCH_LOG_MB": "1",
    "BENCH_LOG_ROUNDS": "1",
    "BENCH_MOVING_MB": "10",
    "BENCH_MOVING_ROUNDS": "1",
    "BENCH_KEYS": "20000",
    "BENCH_KEYS_ROUNDS": "1",
    "BENCH_REWINDING_MB": "1",
    "BENCH_REWINDING_ROUNDS": "1",
    "BENCH_GIVE_BACK_KEYS": "1000",
}
