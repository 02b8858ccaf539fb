"""Reading a snapshot's keys, and giving them back."""

from tools.mutants.mutant import Mutant, always, never, replaces, returns, sets, skips

WHILE_ASKED = "test_what_clients_do_while_the_operator_reads_is_kept_even_with_overwrite"
LATE_WATCH = "test_a_deletion_that_the_watch_shows_late_is_restored_unless_the_key_was_written_again"
SAME_ADDRESS = "test_nothing_is_written_to_a_new_cluster_at_the_same_address"
NO_REPLY = "test_a_write_without_a_reply_is_read_back_and_not_sent_again"
FULL_SCAN = "test_the_list_and_its_commands_have_the_deletions_of_a_full_scan"

MUTANTS = (
    Mutant(
        "get-hides-what-the-snapshot-lacks",
        "An operator without etcd takes a value of five minutes ago for the present one.",
        "test_without_etcd_they_print_nothing_and_name_the_snapshot",
        never("newest_state", "lack is not None"),
    ),
    Mutant(
        "give-back-writes-without-a-condition",
        "A value that a client wrote while the operator was reading is lost.",
        WHILE_ASKED,
        skips("KeyClient.write", "_require_unchanged(...)"),
    ),
    Mutant(
        "give-back-overwrites-unasked",
        "Newer values are lost although the operator wanted only the missing keys.",
        "test_only_missing_keys_are_written_unless_overwrite_is_named",
        always("Choice.selects", "overwrite"),
    ),
    Mutant(
        "give-back-revives-a-deleted-key",
        "A key that a client deleted in the last moment is back.",
        LATE_WATCH,
        never("Writer._settled", "deletions.has(...)"),
    ),
    Mutant(
        "give-back-undoes-for-an-old-deletion",
        "A key that a client has deleted and written again is deleted by the command.",
        LATE_WATCH,
        replaces("Writer._settled", "write.mod_revision", "0"),
    ),
    Mutant(
        "give-back-follows-another-generation",
        "Keys that were compared with one cluster are written to another one at the same address.",
        SAME_ADDRESS,
        never("KeyClient._own", "cluster_id"),
    ),
    Mutant(
        "give-back-follows-a-cluster-back-in-time",
        "After a restore by hand, the conditions and the watch refer to revisions of another history.",
        SAME_ADDRESS,
        never("Members._confirm", "revision"),
    ),
    Mutant(
        "give-back-resumes-the-watch-with-a-gap",
        "A key that a client deleted while the member was down is back.",
        "test_the_watch_resumes_at_another_member_with_what_was_deleted_meanwhile",
        replaces(
            "Deletions._resume",
            "self._members.etcd.watch(...)",
            "self._members.etcd.watch(endpoint, prefix, self._members.revision)",
        ),
    ),
    Mutant(
        "give-back-writes-before-it-notices-a-compaction",
        "A deleted key is back, and no watch can show it any more.",
        "test_nothing_is_written_if_a_compaction_keeps_the_watch_from_resuming",
        sets("KeyClient.watch", "revision", "0"),
    ),
    Mutant(
        "give-back-sends-a-write-again",
        "Both can commit, and the later one revives a key that a client deleted in between.",
        NO_REPLY,
        replaces("Writer._read_back", "self.members.move(...)", "self.members.move(...); self.members.write(writes)"),
    ),
    Mutant(
        "give-back-takes-an-unanswered-write-for-done",
        "Keys are reported as written, and are missing.",
        NO_REPLY,
        returns("Writer._read_back", "[(each.key, Outcome.WRITTEN) for each in writes]"),
    ),
    Mutant(
        "give-back-writes-dependents-after-an-unknown-owner",
        "Kubernetes deletes the objects whose owner is missing.",
        "test_unknown_keys_are_named_and_stop_only_a_namespace",
        never("Writer._require_known", "family"),
    ),
    Mutant(
        "give-back-strips-a-lease",
        "A client's lock never expires.",
        "test_an_overwritten_key_keeps_the_lease_that_it_has_now",
        never("Writer._prepared", "current_lease"),
    ),
    Mutant(
        "give-back-fills-the-database",
        "etcd refuses the writes of all clients.",
        "test_keys_that_could_fill_the_database_are_refused",
        returns("Target.check", "[]"),
    ),
    Mutant(
        "give-back-shares-a-service-address",
        "Two Services have one node port, and one gets the other's traffic.",
        "test_what_was_created_since_stays_and_keeps_its_addresses",
        returns("Plan._taken_addresses", "{}"),
    ),
    Mutant(
        "give-back-takes-a-terminating-namespace",
        "Kubernetes deletes the namespace again, with what was given back.",
        "test_the_moment_before_the_last_deletion",
        replaces("moment_in", "revision - 1", "revision"),
    ),
    Mutant(
        "give-back-hides-the-rest-of-a-stretch",
        "A deletion lies in a time that the command claims to have searched.",
        FULL_SCAN,
        replaces("Scan.remaining", "self._position + 1", "self._position"),
    ),
    Mutant(
        "give-back-looks-behind-no-compaction",
        "A deletion before a compaction is missing from the list.",
        FULL_SCAN,
        never("Scan._scan", "is_compaction(...)"),
    ),
    Mutant(
        "give-back-lists-half-of-a-deletion",
        "The listed command gives back only the keys that were deleted after a compaction.",
        "test_a_deletion_that_a_compaction_divides_is_listed_whole_or_with_a_warning",
        replaces("_Listing.search", "not may_be_divided", "True"),
    ),
    Mutant(
        "give-back-skips-in-silence",
        "An older namespace of that name is given back as if it were the last.",
        "test_a_namespace_that_came_and_went_between_later_snapshots_is_not_ruled_out",
        replaces("Scan._skip_to", "self.rest(...)", "None"),
    ),
    Mutant(
        "give-back-guesses-for-a-script",
        "With --yes, an older namespace of that name is written before an operator has read the warning.",
        "test_a_script_is_given_no_namespace_from_behind_times_that_were_not_searched",
        never("_require_certainty", "skipped"),
    ),
    Mutant(
        "give-back-hides-a-gap",
        "A time that neither the log archive nor a snapshot shows counts as searched.",
        "test_a_gap_is_named_although_the_next_snapshot_has_shown_its_last_part",
        replaces("Scan._why_left_out_after", "revision < self._scope.revisions(generation)", "False"),
    ),
    Mutant(
        "give-back-scans-the-whole-retention",
        "A search for a wrong prefix reads days of chunks.",
        "test_a_longer_retention_costs_no_more_chunks_and_few_more_manifests",
        replaces("Scan.candidates", "allowance.chunks > 0", "True"),
    ),
)
