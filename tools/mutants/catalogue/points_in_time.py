"""`recover --at`: the stop of a living cluster, and the plan for a point in time."""

from tools.mutants.mutant import Mutant, always, never, replaces, returns, sets, skips

AGENTS, COMMAND, PLAN = (
    "tests/decide/recovery/test_write_stop.py",
    "tests/cli/recover/test_write_stop.py",
    "tests/cli/recover/plan/test_points.py",
)
DECISION = "tests/cli/recover/test_point_of_decision.py"

MUTANTS = (
    Mutant(
        "a-record-names-an-expired-source",
        "A serving cluster is replaced by a generation that cannot start.",
        "test_no_record_names_a_source_that_has_expired_since_its_verification",
        returns("_require_stored_source", "None"),
    ),
    Mutant(
        "the-leader-stops-too",
        "No member is left that knows the last committed entry, so it is never archived.",
        AGENTS,
        never("stop_follower", "leads"),
        sets("check_stop_follower", "the_member_follows_another_leader", "True"),
    ),
    Mutant(
        "any-hold-stops-etcd",
        "An operator's ordinary hold ends the quorum.",
        AGENTS,
        replaces("stop_follower", "stopped_by(hold) != s.identity.generation", "hold is None"),
        sets("check_stop_follower", "a_hold_stops_this_generation", "True"),
    ),
    Mutant(
        "a-stopped-follower-restarts",
        "The quorum returns, and acknowledges deletes that the log archive never gets.",
        AGENTS,
        returns("stay_stopped", "None"),
        sets("check_start_existing", "no_hold_stops_this_generation", "True"),
    ),
    Mutant(
        "the-release-is-trusted-at-once",
        "A round sees the release but not the record before it, and restarts a replaced member.",
        AGENTS,
        sets("BucketMemory.after", "stopped", "stopped_by(observed.hold)"),
    ),
    Mutant(
        "the-alarm-is-no-cue",
        "Agents read the hold only after minutes, and the old cluster takes deletes until then.",
        AGENTS,
        returns("_is_being_stopped", "False"),
    ),
    Mutant(
        "the-last-entry-is-not-awaited",
        "The record is written while acknowledged deletes are not archived yet.",
        COMMAND,
        replaces("_Cluster._await_end_of_quorum", "_index_of(last) == final_index", "True"),
        returns("_Cluster.has_gone_on", "False"),
    ),
    Mutant(
        "an-undone-archive-has-the-last-entry",
        "After a rollback of the disks, chunks with higher indexes are taken for the cluster's last writes.",
        COMMAND,
        replaces("_Cluster.await_last_entry", "_committed(self._voters())", "_index_of(last)"),
    ),
    Mutant(
        "a-series-needs-no-snapshot",
        "The last entry is archived after a gap, so no `--at` can return to it.",
        COMMAND,
        always("_Cluster.await_restorable_series", "continues"),
    ),
    Mutant(
        "the-cluster-is-not-stopped",
        "The plan promises a stop, and the replaced cluster takes writes that no `--at` can return to.",
        "tests/simulation/test_commands.py",
        returns("_Cluster.stop", "Stopped(self.await_last_entry(), has_quorum=False)"),
    ),
    Mutant(
        "a-stalled-archive-blocks-every-restore",
        "`--from` plans a stop that cannot end, although it is the way past a log archive that fails.",
        "tests/cli/recover/test_write_stop_from.py",
        returns("WriteStopper.try_archive", "None"),
    ),
    Mutant(
        "released-with-a-quorum",
        "A leader's agent that has not read the record disarms the alarm, and the replaced cluster takes puts again.",
        COMMAND,
        skips("WriteStopper.stop_and_write", "await_fencing"),
    ),
    Mutant(
        "a-decided-stop-is-released",
        "The stopped cluster goes on, and the stalled command's record then replaces it.",
        DECISION,
        returns("_is_unwritten", "False"),
    ),
    Mutant(
        "an-overwritten-hold-is-missed",
        "The command reports success, although the old cluster has later writes.",
        DECISION,
        returns("StoredHold.has_held_for", "True"),
    ),
    Mutant(
        "a-point-counts-as-an-import",
        "The plan compares a stored point with the history of generation 0, and calls it foreign.",
        PLAN,
        replaces("Source.of_snapshot", "replayed.base.generation", "name.generation"),
    ),
)
