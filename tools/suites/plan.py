"""The suites of the release check and of the night. Pure.

A suite is a target of the Makefile with its variables. A seed decides all that is drawn.
"""

import zlib

SEEDS_APART = 1000
"""The first seeds of two draws are at least this far apart, so that their simulations do not overlap."""

RANDOM_WALKS = ("simulate", "walks", "mishaps")
"""The suites that a night runs also on a commit that has passed, with new seeds."""


def seed_of(text: str) -> int:
    return zlib.crc32(text.encode()) % 1_000_000


def release_check(version: str) -> dict[str, str]:
    """Return the suites of a release. Its versions in development draw the same, so the release meets nothing new."""
    seed = seed_of(version.partition(".dev")[0])
    fixed = f"TIERS=release SEED={seed}"

    def one_in(count: int) -> str:
        return f"SHARD={seed % count + 1}/{count}"

    return {
        "terraform": f"terraform {fixed}",
        "delivery": f"delivery {fixed}",
        "clients": f"clients {fixed}",
        "scenarios": f"suite SUITE=scenarios {fixed}",
        "features": f"suite SUITE=features {fixed}",
        "versions": f"suite SUITE=versions {fixed}",
        "simulate": f"simulate FIRST={seed * SEEDS_APART} SEEDS=100",
        "walks": f"simulate FIRST={seed * SEEDS_APART} SEEDS=20 STEPS=20",
        "mishaps": f"simulate FIRST={seed * SEEDS_APART} SEEDS=20 ALSO=mishaps",
        "mutants": f"mutants {one_in(20)}",
        "chaos": f"chaos {one_in(14)} SEED={seed}",
        "drawn": f"suite SUITE=scenarios,features,versions TIERS=night {one_in(64)} SEED={seed}",
    }


def night(began: str) -> dict[str, str]:
    """Return the suites of a night. They repeat the tests of a push and a release with new examples and orders."""
    seed = seed_of(began)

    def in_shards(suite: str, count: int) -> dict[str, str]:
        return {f"{suite}-{n}": f"suite SUITE={suite} SHARD={n}/{count} SEED={seed}" for n in range(1, count + 1)}

    return {
        **{each: f"{each} SEED={seed}" for each in ("terraform", "delivery", "clients", "arm64", "chaos")},
        "bad-day": "bad-day",
        "checkout": f"suite SUITE=checkout SEED={seed}",
        "mutants": "mutants",
        "simulate": f"simulate FIRST={seed * SEEDS_APART}",
        "walks": f"simulate FIRST={seed * SEEDS_APART} SEEDS=100 STEPS=20",
        "mishaps": f"simulate FIRST={seed * SEEDS_APART} SEEDS=300 ALSO=mishaps",
        **in_shards("scenarios", 3),
        **in_shards("features", 4),
        **in_shards("versions", 2),
    }
