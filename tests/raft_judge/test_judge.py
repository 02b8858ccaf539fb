"""The judge finds nothing in this agent, and it finds the faults that are known or planted."""

import json
import os
import random
import re
import subprocess
import sys
from collections import Counter
from dataclasses import dataclass, replace

import pytest

from tests.kit.checkout import ROOT
from tests.kit.releases import RELEASES, Release
from tests.raft_judge.findings import Fault
from tests.raft_judge.judge import judge
from tests.raft_judge.rescues import RESCUES
from tests.raft_judge.simulator import SOURCE
from tools.mutants.catalogue.raft_judge import MUTANTS
from tools.mutants.trial import run_trial

SEEDS_IN_A_TEST = 25
VOTER_AT_A_LEARNERS_ADDRESS = 40124
RARE_SEED = 180
"""A member receives a snapshot, and its own uncommitted entries of a later term begin right after that."""

AT_REST = "at rest"
DATABASE_FIRST = "the database is written before the log"
SNAPSHOT_RECORDED = "between a snapshot's record and the hard state"


def passes(first, count=SEEDS_IN_A_TEST):
    """Judge a range of seeds, and return how often each thing happened."""
    counts = Counter()
    for seed in range(first, first + count):
        verdict = judge(seed, RESCUES)
        assert not verdict.findings, f"{verdict.findings[0]} (to repeat it: python -m tests.raft_judge --first {seed})"
        counts += verdict.counts
    return counts


@pytest.mark.tier("push")
def test_the_first_seeds_meet_every_event_and_find_nothing():
    counts = passes(0)

    events = {"accepted changes", "rejected changes", "joined members", "received snapshots", "purged segments"}
    crashes = {"crashes between steps", "crashes within a step", "torn writes"}
    looks = {f"disks read: {moment}" for moment in (AT_REST, DATABASE_FIRST, SNAPSHOT_RECORDED)}
    assert events | crashes | looks <= counts.keys()


@pytest.mark.tier("push")
@pytest.mark.parametrize("seed", [RARE_SEED, VOTER_AT_A_LEARNERS_ADDRESS])
def test_the_rare_seeds_find_nothing(seed):
    passes(seed, count=1)


@pytest.mark.tier("release")
@pytest.mark.parametrize("first", range(SEEDS_IN_A_TEST, 200, SEEDS_IN_A_TEST))
def test_further_seeds_find_nothing(first):
    passes(first)


@pytest.mark.tier("night")
@pytest.mark.parametrize("draw", range(40))
def test_new_seeds_find_nothing(draw):
    passes(random.randrange(10**9))  # pytest-randomly seeds this with the night's seed and the test's name


def test_the_judge_uses_the_pinned_etcd():
    def pinned(folder):
        return re.search(r"go\.etcd\.io/etcd/server/v3 (\S+)", (folder / "go.mod").read_text())[1]

    assert pinned(SOURCE) == pinned(ROOT / "packer/etcd/3.6"), "`go get` that version, and run `go mod tidy`"


# ---- the judge can fail ----------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class KnownFault:
    seed: int
    fault: Fault
    moment: str
    evidence: str  # a part of it
    found_in: Release
    fixed_in: Release | None = None  # None: only in this agent

    def matches(self, finding):
        return (finding["fault"], finding["moment"]) == (self.fault, self.moment) and self.evidence in finding[
            "evidence"
        ]


THIRD, FOURTH = (release for release in RELEASES if release.name in ("0.3.0", "0.4.0"))
BETWEEN = replace(THIRD, name="0.3.0 with the first two of its three fixes", commit="1f81af1c")

# A change to cluster/ changes what each seed does. Find new ones with `--released`, as `findings_in` runs it.
KNOWN_FAULTS = {
    "stale entries follow a received snapshot": KnownFault(2, Fault.RESCUE_INVENTS, AT_REST, "agents", THIRD, FOURTH),
    "stale entries are shipped": KnownFault(8, Fault.TAIL_INVENTS, AT_REST, "", THIRD, FOURTH),
    "a stale term begins after a snapshot": KnownFault(
        RARE_SEED, Fault.RESCUE_INVENTS, AT_REST, "agents", BETWEEN, FOURTH
    ),
    "stale entries follow an early database": KnownFault(4, Fault.RESCUE_INVENTS, DATABASE_FIRST, "agents", FOURTH),
    "an early database is refused": KnownFault(2, Fault.RESCUE_REFUSES, DATABASE_FIRST, "recover --from", FOURTH),
    "an ignored snapshot is revived": KnownFault(2, Fault.RESCUE_INVENTS, SNAPSHOT_RECORDED, "agents", FOURTH),
    "a segment in the middle is deleted": KnownFault(1, Fault.RESCUE_REFUSES, AT_REST, "is missing", FOURTH),
    "entries after the member's removal are lost": KnownFault(3, Fault.RESCUE_LOSES, AT_REST, "is committed", FOURTH),
    "a branch wins over a backup": KnownFault(9, Fault.BACKUP_LOSES, AT_REST, "takes the survivor", FOURTH),
}


def findings_in(release, seed, folder):
    release.check_out(folder, "agent")
    run = subprocess.run(
        [sys.executable, "-m", "tests.raft_judge", "--released", "--json", f"--first={seed}"],
        cwd=folder,  # so that its `agent` comes first
        env=os.environ | {"PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert "have a finding" in run.stderr, run.stderr
    return [json.loads(line) for line in run.stdout.splitlines()]


@pytest.mark.tier("release")
@pytest.mark.parametrize("name", KNOWN_FAULTS)
def test_a_known_fault_is_found_only_where_it_is(name, tmp_path):
    known = KNOWN_FAULTS[name]

    assert any(map(known.matches, findings_in(known.found_in, known.seed, tmp_path / "faulty")))
    if known.fixed_in is None:
        assert judge(known.seed, RESCUES).findings == []
    else:
        assert not any(map(known.matches, findings_in(known.fixed_in, known.seed, tmp_path / "fixed")))


@pytest.mark.tier("release")
@pytest.mark.parametrize("mutant", MUTANTS, ids=lambda mutant: mutant.name)
def test_a_planted_mistake_is_found(mutant):
    verdict = run_trial(mutant)

    assert verdict.killed, verdict.message
    assert any(fault in verdict.message for fault in Fault)
