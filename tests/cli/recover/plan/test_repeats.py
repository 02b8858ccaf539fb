"""What a repeated `recover --from-copy` says of the two sites."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.cli.recover.plan.copies import LastData
from agent.cli.recover.plan.repeats import Repeat
from agent.model.bucket.generation import Cause
from agent.model.bucket.sites import OldSite
from tests.kit.examples.cluster import NOW, TIMEOUT, A, a_snapshot, manifest, record, seed, snapshot_name
from tests.kit.examples.recovery import ALIVE

LATER = NOW + timedelta(seconds=1)
CAUSE = Cause("operator", {"log_archive": {"replayed_until": NOW.isoformat()}, "excluded": ["old-site"]})
SEED = replace(seed(manifest(snapshot_name(890, 0))), bump_revision=1000)
FIRST_RUN = replace(record(A, generation=2), cause=CAUSE, seed=SEED)


def repeat(end, first_run=FIRST_RUN):
    return Repeat(OldSite("s3://copy/prod", 2), first_run, {"the copy": end}, "recover")


@pytest.mark.parametrize(
    ("end", "may_lack_writes"),
    [
        (LastData(1, 891, NOW), True),
        (LastData(2, 5, NOW), True),
        (LastData(1, 880, LATER, is_chunk=True), True),
        (TIMEOUT, True),
        (LastData(1, 890, NOW, is_chunk=True), False),
        (LastData(1, 890, LATER), False),
        (None, False),
    ],
)
def test_later_and_unread_data_is_named(end, may_lack_writes):
    assert repeat(end).may_lack_writes == may_lack_writes
    assert ("the copy" in "".join(repeat(end).losses(ALIVE))) == may_lack_writes


def test_it_says_what_each_choice_loses():
    found = repeat(LastData(1, 950, LATER))
    theirs, ours = found.losses(replace(ALIVE, listed=(a_snapshot(snapshot_name(1897, 2)),)))
    assert ("reaches revision 950" in theirs, "began with revision 890" in theirs) == (True, True)
    assert ("`recover --give-up generation-2`" in ours, "at least 7 revisions" in ours) == (True, True)
    assert (found.began_excluded, "`recover --give-up old-site`" in found.how_to_fence) == (True, True)


@pytest.mark.parametrize("first_run", [None, replace(FIRST_RUN, cause=Cause("operator", {}))])
def test_any_data_may_be_later_than_an_unknown_start(first_run):
    found = repeat(LastData(1, 1, NOW), first_run)
    assert ("an unknown state" in "".join(found.losses(ALIVE)), found.began_excluded) == (True, False)


def test_a_record_whose_evidence_was_dropped_may_have_excluded_the_old_site():
    assert repeat(None, replace(FIRST_RUN, cause=Cause("operator", {"left_out": "too large"}))).began_excluded
