"""What the next generation starts from."""

from __future__ import annotations

from tests.mutants.mutant import MANY, WALKS, Change, Mutant, story

SUCCESSION = (
    Mutant(
        "an-empty-log-is-a-survivor",
        "a generation without a snapshot of its own is followed by an empty one (and its objection)",
        "TestAnEmptyLog",
        ("tests/decide/test_recovering.py",),
        (
            Change("decide/recovery/source.py", "if each.position and each.position.last_index}", "if each.position}"),
            Change(
                "safety/generation_checks.py",
                "if each.position and each.position.last_index]",
                "if each.position]",
            ),
        ),
    ),
    Mutant(
        "a-rescue-counts-as-committed",
        "the end of a log that never counted is restored over what was acknowledged",
        "a_rescue_of_a_branch",
        ("tests/decide/test_recovering.py",),
        (
            Change(
                "decide/recovery/source.py",
                "committed = manifest.rescued is None or manifest.rescued.position.covers(survivor.position)",
                "committed = True",
            ),
        ),
    ),
    Mutant(
        "the-worst-survivor",
        "acknowledged writes are lost that another survivor's log has",
        "still holds are not in",
        story("recovering", "three_of_five_lost_and_the_more_complete_survivor_is_the_source"),
        (
            Change(
                "decide/recovery/source.py",
                "each.instance in logs and all(map(logs[each.instance].covers, logs.values()))]",
                "each.instance in logs]",
            ),
            Change(
                "decide/recovery/source.py",
                "return max(reaching, key=_completeness,",
                "return min(reaching, key=_completeness,",
            ),
        ),
    ),
    Mutant(
        "the-committed-index-decides",
        "a log whose last writes were acknowledged, unknown to itself, loses to one that lacks them",
        "not in",
        story("seldom_met", "of_two_that_know_the_same_commits_the_longer_log_is_the_source"),
        (
            Change(
                "decide/recovery/source.py",
                "return report.position.end, report.instance",
                "return (0, report.position.committed_index), report.instance",
            ),
        ),
    ),
    Mutant(
        "what-is-served-is-all-there-is",
        "a survivor's snapshot is taken of what it knows to be committed: its log has acknowledged writes beyond",
        "still holds are not in",
        story("recovering", "a_tail_that_the_survivor_does_not_know_to_be_committed_is_kept"),
        (
            Change(
                "decide/recovery/recovering.py",
                "local.applied_index >= position.last_index",
                "local.applied_index >= position.committed_index",
            ),
        ),
    ),
    Mutant(
        "a-log-ends-where-it-is-committed",
        "a survivor reports that its log ends with what it knows to be committed, and its tail is given up",
        "not in",
        story("seldom_met", "of_two_that_know_the_same_commits_the_longer_log_is_the_source"),
        (
            Change(
                "decide/recovery/reporting.py",
                "replace(read.position, committed_index=committed,",
                "replace(read.position, last_index=committed, committed_index=committed,",
            ),
        ),
    ),
    Mutant(
        "snapshots-before-survivors",
        "minutes of writes are lost that a disk still has (and its objection)",
        "still holds are not in",
        WALKS,
        (
            Change(
                "decide/recovery/recovering.py",
                "    if newest is None or not holds_all_of(newest, survivor):\n        return False\n",
                "    if newest is not None:\n        return True\n    if newest is None:\n        return False\n",
            ),
            Change(
                "safety/generation_checks.py",
                "no_survivor_has_more_than_its_source=source in sources or enough,",
                "no_survivor_has_more_than_its_source=True,",
            ),
        ),
        MANY,
    ),
    Mutant(
        "survivors-before-snapshots",
        "who was stopped for days comes back alone, and all since is lost although a snapshot has it",
        "holds are not in",
        story("recovering", "a_snapshot_that_has_more_than_the_survivors_log"),
        (
            Change(
                "decide/recovery/recovering.py",
                "    if newest is None or not holds_all_of(newest, survivor):\n        return False\n",
                "    return False\n",
            ),
        ),
    ),
    Mutant(
        "the-longer-log-wins",
        "a leader that was cut off comes back with a tail that never counted, and what the others wrote is lost",
        "holds are not in",
        story("recovering", "a_long_tail_that_nobody_else_ever_had_does_not_beat_what_the_others_wrote_without_it"),
        (
            Change(
                "decide/recovery/source.py",
                "manifest.end >= survivor.position.end",
                "manifest.raft_index >= survivor.position.last_index",
            ),
        ),
    ),
    Mutant(
        "a-learners-word-counts",
        "with a hot spare left running a lost cluster is never recovered: it names its last leader for ever",
        "it took longer than",
        story("recovering", "a_spare_that_runs_does_not_stand_in_the_way_and_its_log_counts"),
        (
            Change(
                "model/cluster.py",
                "return self.leader is not None and not self.is_learner",
                "return self.leader is not None",
            ),
        ),
    ),
    Mutant(
        "the-oldest-snapshot",
        "everything since the first snapshot is lost",
        "holds are not in",
        WALKS,
        (
            Change(
                "decide/recovery/source.py",
                "newest = max(usable, key=in_history, default=None)",
                "newest = min(usable, key=in_history, default=None)",
            ),
        ),
        MANY,
    ),
    Mutant(
        "a-fast-clock-names-the-newest",
        "the last voter's snapshot is passed over for an older one of the same revision, and what only it has is lost",
        "clocks_were_ahead",
        story("going_to_zero", "an_idle_fleet_whose_clocks_were_ahead_goes_to_zero_as_soon"),
        (
            Change(
                "decide/recovery/source.py",
                "listed.name.revision, -listed.age_seconds, ",
                "listed.name.revision, 0.0, ",
            ),
        ),
    ),
    Mutant(
        "revisions-of-two-generations-are-compared",
        "a restored generation began at a lower revision: the older one's snapshot seems to be newer than its own",
        "higher_revision",
        ("tests/decide/test_seeding.py",),
        (
            Change(
                "decide/recovery/source.py",
                "newest = max(usable, key=in_history, default=None)",
                "newest = max(usable, key=lambda each: each.name.revision, default=None)",
            ),
        ),
    ),
    Mutant(
        "a-file-that-was-given-up-is-restored",
        "an operator took a foreign file in and thought better of it; it comes back when every snapshot is gone",
        "restored_by_nobody",
        ("tests/face/test_recover.py",),
        (Change("decide/recovery/source.py", " and name.generation != ELSEWHERE", ""),),
    ),
    Mutant(
        "what-the-fenced-wrote-on-is-our-past",
        "a superseded lineage wrote on for a moment, and its snapshot replaces what the new one holds",
        "higher_revision",
        ("tests/decide/test_recovering.py", "tests/decide/test_seeding.py"),
        (
            Change(
                "decide/recovery/source.py",
                "seed is not None and name <= seed and",
                "seed is not None and name.generation <= seed.generation and",
            ),
        ),
    ),
    Mutant(
        "etcd-restarts-in-the-middle-of-its-rescue",
        "its agent forgets the proof between two steps, and the etcd it has stopped is started again",
        "stays_do",
        story("seldom_met", "an_etcd_that_was_stopped_for_its_rescue_stays_down"),
        (
            Change(
                "decide/recovery/recovering.py",
                "    if at is None or s.o.now - at > STAY_DOWN:\n",
                "    if at is None or s.o.now >= at:\n",
            ),
        ),
    ),
    Mutant(
        "a-copy-is-not-waited-for",
        "while a survivor's log is copied for longer than a proof is remembered, its etcd is started again",
        "the_original_stays_stopped",
        ("tests/decide/test_recovering.py",),
        (
            Change(
                "decide/recovery/recovering.py",
                "    if not isinstance(s.o.work, Working) or not isinstance(s.o.work.task, RescueLog):\n",
                "    if not isinstance(s.o.work, Working) or s.holds_data:\n",
            ),
        ),
    ),
    Mutant(
        "an-unverified-seed",
        "the next generation is begun from a snapshot that nobody has read: it cannot be restored (and its objection)",
        "took longer",
        story("recovering", "a_bad_newest_snapshot_is_marked_and_the_next_best_is_restored"),
        (
            Change(
                "decide/recovery/recovering.py",
                "    if manifest.sha256 not in s.disk.seeds:\n        return _fetch(s, manifest)\n",
                "    if manifest is None:\n        return _fetch(s, manifest)\n",
            ),
            Change(
                "safety/generation_checks.py",
                "the_seed_was_verified=record.seed is None or record.seed.sha256 in _verified(o),",
                "the_seed_was_verified=True,",
            ),
        ),
    ),
    Mutant(
        "empty-where-there-was-something",
        "nothing is left to restore from, and instead of calling a human an empty cluster begins (and its objection)",
        "starts empty",
        story("recovering", "formed_and_nothing_to_restore_from_calls_a_human_and_does_nothing_else"),
        (
            Change(
                "decide/recovery/recovering.py",
                "    if s.o.formed is None and record.seed is None and not verdict.holders:\n",
                "    if not verdict.holders:\n",
            ),
            Change(
                "safety/generation_checks.py",
                "what_had_formed_is_not_begun_anew_empty=record.seed is not None",
                "what_had_formed_is_not_begun_anew_empty=True",
            ),
        ),
    ),
    Mutant(
        "claims-of-the-moved-stay",
        "a founder that moved before its start keeps a seat that nobody can take, and is waited for for ever",
        "took longer",
        story("rescuers_die", "founders_that_moved_right_after_their_claim_let_go_of_it"),
        (
            Change(
                "decide/recovery/recovering.py",
                "        return _let_go_of(s.o.claim, s, because)\n",
                "        return None\n",
            ),
        ),
    ),
    Mutant(
        "a-survivor-stops-beside-a-quorum",
        "a proof that is a moment old ends a member of a cluster that is back: the second look lets it pass",
        "never_beside_a_quorum",
        ("tests/decide/test_objections.py",),
        (
            Change(
                "safety/generation_checks.py",
                "no_quorum_answered=isinstance(o.membership, Unknown), ",
                "",
            ),
        ),
    ),
    Mutant(
        "a-log-is-copied-while-it-is-written",
        "what is rescued is half an entry: etcd still runs on the data that is copied (and its objection)",
        "copies the data of an etcd that runs",
        story("recovering", "a_tail_that_the_survivor_does_not_know_to_be_committed_is_kept"),
        (
            Change(
                "decide/recovery/recovering.py",
                '    if s.running:\n        return do(StopEtcd("rescue"), ',
                '    if s.running and s.leaving:\n        return do(StopEtcd("rescue"), ',
            ),
            Change(
                "safety/checks.py",
                "            return failing(etcd_has_stopped=isinstance(o.process, EtcdStopped))\n",
                "            return ()\n",
            ),
        ),
    ),
)
