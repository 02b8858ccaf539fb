"""The log archive: shipping, replaying, its part in a recovery, and expiry."""

from tools.mutants.mutant import Mutant, always, never, replaces, returns, sets, skips

EDGES = "tests/simulation/test_archive_edges.py"
REPLAYING, SHIPPING = "tests/decide/recovery/test_replay.py", "tests/decide/upkeep/test_shipping.py"
MAP = "tests/model/bucket/test_archive_map.py"
UNCHECKED = sets("check_best_source", "the_log_archive_has_no_more_than_the_source", "True")

MUTANTS = (
    # ---- decisions
    Mutant(
        "no-early-replay",
        "The replay begins only after the grace period, and the cluster is down for longer.",
        "test_the_replay_begins_before_the_loss_is_proven",
        returns("replay_early", "None"),
    ),
    Mutant(
        "no-prepared-rescue",
        "The survivor idles while the replacements boot, and the cluster is down for longer.",
        "test_a_survivor_uploads_while_the_replacements_boot_and_only_then",
        returns("prepare_rescue", "None"),
    ),
    Mutant(
        "no-early-fetch",
        "The download begins only when the last instance has booted, and the cluster is down for longer.",
        "test_the_snapshot_is_fetched_while_the_last_instance_boots",
        returns("fetch_early", "None"),
    ),
    Mutant(
        "no-base-is-fetched",
        "The other members write the whole database after the replay, and the cluster is down for longer.",
        "test_the_others_fetch_the_base_during_the_replay",
        returns("_fetch_of_base", "None"),
    ),
    Mutant(
        "a-recovery-waits-for-the-base",
        "A slow download of the base delays that of the replay's result.",
        "test_no_task_waits_for_the_base",
        replaces("can_be_spared", "RestoreTest | FetchBase", "RestoreTest"),
    ),
    Mutant(
        "a-member-with-data-fetches-the-base",
        "The base takes a rescue's room, and stays on the disk if the quorum returns.",
        "test_no_base_is_fetched",
        replaces("_fetch_of_base", "s.holds_data", "False"),
    ),
    Mutant(
        "a-base-is-trusted",
        "A source snapshot keeps blocks of its base that the replay has changed.",
        "test_only_the_blocks_that_differ_are_written",
        replaces("Overwriter.write", "old[block] == piece[block]", "True"),
    ),
    Mutant(
        "a-longer-base-keeps-its-end",
        "A source snapshot has bytes that its digest does not cover.",
        "test_any_base_gives_the_same_file",
        skips("atomic_file", "file.truncate"),
    ),
    Mutant(
        "a-patched-file-is-not-synced",
        "A source snapshot counts as verified, although the blocks that it kept have not reached the disk.",
        "test_a_patched_file_is_synced_before_it_gets_its_name",
        replaces("atomic_file", "durable_files.syncing_meanwhile(partial)", "nullcontext()"),
    ),
    Mutant(
        "a-download-has-its-name-at-once",
        "After a kill, a half patched file counts as verified, and etcd starts on it.",
        "test_a_kill_at_any_step_leaves_no_partial_file_for_etcd",
        returns("partial_of", "path"),
    ),
    Mutant(
        "a-base-is-written-after-its-takeover",
        "A late write of the base's download changes a verified source snapshot.",
        "test_a_write_that_has_opened_the_file_before_the_takeover_changes_nothing",
        skips("BaseFile.write", "FileNotFoundError"),
    ),
    Mutant(
        "a-takeover-does-not-await-the-last-write",
        "The base's download changes a block that the result's download has just compared.",
        "test_a_takeover_waits_for_the_write_that_is_under_way",
        skips("DataRoot.reuse_for_download", "await_last_write"),
    ),
    Mutant(
        "a-base-outlasts-a-failed-write",
        "A source snapshot keeps blocks that never reached the disk.",
        "test_a_failed_write_leaves_no_bytes_to_keep",
        skips("BaseFile.write", "file.truncate"),
    ),
    Mutant(
        "a-linked-file-is-patched",
        "A download changes a snapshot that an operator has saved by a hard link.",
        "test_a_file_with_another_name_is_not_reused",
        replaces("_reusable_bytes", "status.st_nlink == 1", "True"),
    ),
    Mutant(
        "a-recovery-ignores-the-archive",
        "Minutes of writes are lost that the log archive has.",
        "test_the_archive_beats_a_survivor_that_was_away",
        returns("replay_first", "None"),
        UNCHECKED,
    ),
    Mutant(
        "an-unread-archive-is-none",
        "A recovery goes on without the log archive because one request failed.",
        "test_an_archive_that_cannot_be_read_is_not_taken_for_none",
        never("replay_needed", "isinstance(observed.log_archive, Unknown)"),
        UNCHECKED,
    ),
    Mutant(
        "the-archive-is-not-checked",
        "No safety check rejects a record that passes over the log archive.",
        REPLAYING,
        returns("_archive_adds_nothing", "True"),
    ),
    Mutant(
        "a-failed-replay-is-repeated",
        "A damaged archive blocks the recovery for good.",
        "test_an_archive_that_is_all_damaged_does_not_block_the_recovery",
        always("_is_still_to_replay", "own is None"),
    ),
    Mutant(
        "a-corrupt-replay-counts",
        "The replayed snapshot is corrupt, and the recovery falls back to the one before the archive.",
        "test_a_corrupt_replay_is_made_again",
        replaces("_is_still_to_replay", "all(...)", "False"),
    ),
    Mutant(
        "any-data-is-shipped",
        "A member of another generation or cluster ships its log.",
        SHIPPING,
        never("assignment", "identity", "cluster_id"),
    ),
    Mutant(
        "an-unsafe-bucket-gets-chunks",
        "Two shippers overwrite each other's chunks.",
        SHIPPING,
        never("assignment", "BucketUnsound"),
    ),
    Mutant(
        "a-new-series-gets-no-snapshot",
        "After a gap, the archive is useless until the next scheduled snapshot.",
        "test_a_gap_begins_a_new_series_with_a_snapshot",
        returns("archive_needs_snapshot", "False"),
    ),
    # ---- shipping
    Mutant(
        "uncommitted-entries-are-shipped",
        "A replay has a write that the cluster never had.",
        "test_a_shipper_that_is_cut_off_ships_no_uncommitted_entry",
        replaces(
            "ChunkMaker.next_chunk",
            "self.log.read(...)",
            "self.log.read(last.end.index, LogEnd(status.raft_term, status.applied_index + 1), CHUNK_BYTES)"
            " or self.log.read(...)",
        ),
    ),
    Mutant(
        "a-rollback-continues-the-series",
        "One series has two histories.",
        "test_after_a_rollback_a_recovery_has_the_new_history",
        never("ChunkMaker.next_chunk", "_was_rolled_back"),
    ),
    Mutant(
        "an-empty-entry-identifies-a-history",
        "Disks that were put back elect a leader in the same term and at the same index, and continue the series.",
        "test_a_new_leaders_empty_entry_hides_no_rollback",
        returns("diverges_before", "False"),
    ),
    Mutant(
        "a-standby-never-takes-over",
        "The archive ends with the agent that ships it.",
        "test_another_agent_takes_over_within_seconds",
        returns("Shipper._stand_by", "self._standby_wait(job.turn)"),
    ),
    Mutant(
        "the-loser-of-a-race-ships-on",
        "All agents ship, and the archive costs a multiple.",
        "test_shippers_that_all_begin_at_once_make_one_chain",
        replaces("Shipper._put", "stored.instance == self._me", "True"),
        replaces("Shipper._ship", "header.instance != self._me", "False"),
    ),
    Mutant(
        "one-purged-log-is-a-gap",
        "Points in time are lost whose entries another member still has.",
        "test_a_shipper_that_lacks_entries_waits_for_the_slowest_standby",
        replaces("Shipper._after_gap", "WAITS_TO_TAKE_OVER", "0"),
    ),
    Mutant(
        "an-outage-makes-one-purged-log-a-gap",
        "The agent that retries first after an outage of S3 begins a series, although another has the entries.",
        "test_entries_that_one_member_lacks_come_from_another",
        always("Shipper._after_gap", "is_lacking"),
    ),
    Mutant(
        "a-standby-waits-again-after-an-outage",
        "An agent that lacks entries begins a series before the standby that has them takes over.",
        "test_entries_that_one_member_lacks_come_from_another",
        never("Shipper._stand_by", "WAITS_TO_TAKE_OVER"),
    ),
    Mutant(
        "a-series-spans-minor-versions",
        "An etcd replays entries of a version that it cannot read.",
        "test_a_new_minor_version_begins_a_new_series_with_a_snapshot",
        returns("chunk_maker._same_minor", "True"),
    ),
    Mutant(
        "the-log-of-3-4-is-shipped",
        "The bucket has passwords in plain text.",
        "test_nothing_is_shipped_while_a_member_runs_etcd_3_4",
        returns("Shipper._is_supported", "can_be_archived(job.etcd_version)"),
    ),
    Mutant(
        "the-end-is-trusted-for-ever",
        "A shipper that was suspended writes chunks again that have expired.",
        "test_a_shipper_that_was_suspended_does_not_write_where_chunks_have_expired",
        replaces("Shipper._ship", "now - progress.confirmed_at <= TRUST_END_FOR", "True"),
    ),
    Mutant(
        "a-chunk-is-as-old-as-it-says",
        "A restarted agent with a slow clock takes the last chunk for new, and status hides unsaved writes.",
        "test_a_restarted_agent_with_a_slow_clock_knows_the_age_of_anothers_chunk",
        replaces("Shipper._read_end", "now - age", "now"),
    ),
    # ---- replaying
    Mutant(
        "a-replay-skips-a-lost-chunk",
        "Writes are missing from the middle of the restored history.",
        "test_a_harmed_chunk_ends_the_replay_at_the_best_state_before_it",
        never("Cursor._load", "first_index"),
    ),
    Mutant(
        "a-damaged-chunk-counts-as-missing",
        "The restore test of a bucket copy passes although its log archive is damaged.",
        "test_a_replay_says_whether_the_chunk_that_stops_it_is_missing_or_damaged",
        replaces("Cursor._load", "isinstance(damage, Missing)", "True"),
    ),
    Mutant(
        "any-series-continues-a-snapshot",
        "The entries before a gap are lost, because the replay looks only at the series after it.",
        EDGES,
        returns("Series.continues", "base.is_of_a_running_member"),
    ),
    Mutant(
        "a-series-continues-a-snapshot-from-before-its-rollback",
        "A replay is tried with the entries of another history, and the snapshot's own are not found.",
        MAP,
        always("Series.continues", "is_after_the_rollback"),
    ),
    Mutant(
        "a-recovery-searches-before-the-last-rollback",
        "A recovery brings back writes that the cluster had abandoned.",
        MAP,
        returns("ArchiveMap.since_last_rollback", "self"),
    ),
    Mutant(
        "a-series-adds-to-a-snapshot-beyond-its-end",
        "A rescue relies on a replay that has no entries, and the bucket copy waits for chunks that no restore needs.",
        MAP,
        always("ArchiveMap.end_beyond", "raft_index"),
    ),
    Mutant(
        "a-replay-can-end-before-its-base",
        "A chunk from before a snapshot counts as needed, and its expiry pages the operator.",
        MAP,
        always("ArchiveMap.can_replay_on", "raft_index"),
    ),
    Mutant(
        "a-replay-crosses-generations",
        "A chunk counts as needed for a snapshot of another generation, and its expiry pages the operator.",
        MAP,
        always("ArchiveMap.can_replay_on", "generation"),
    ),
    Mutant(
        "snapshots-are-joined-across-a-gap",
        "`give-back` takes the entries before a gap for all that led to the next snapshot.",
        MAP,
        always("ArchiveMap.joins", "later"),
    ),
    Mutant(
        "the-map-forgets-its-series",
        "After one answer, no series continues the next snapshot.",
        MAP,
        returns("ArchiveMap._ends", "iter(self._source)"),
    ),
    Mutant(
        "any-snapshot-fits",
        "A replay mixes the histories from before and after a rollback.",
        EDGES,
        returns("Stages.fits_the_snapshot", "True"),
    ),
    Mutant(
        "a-stage-is-not-checked",
        "An etcd that skipped entries looks healthy.",
        "test_an_etcd_that_skips_entries_is_noticed",
        always("Stages._stage", "least_revision", "most"),
    ),
    Mutant(
        "a-replay-passes-its-revision",
        "A point in time has writes from after it.",
        "test_wrong_headers_cost_at_most_three_more_stages",
        returns("RevisionSearch.has_passed", "False"),
        never("Replayer._to_revision", "replay.database.revision > point.revision"),
    ),
    Mutant(
        "a-lost-chunk-ends-a-search",
        "One lost chunk hides the points in time before it.",
        EDGES,
        replaces("_headers", "chain(...)", "(number,)"),
    ),
    Mutant(
        "a-gap-passes-for-the-archives-start",
        "`snapshot list` hides the points in time before a lost chunk.",
        "test_give_back_the_list_and_expiry_see_behind_every_gap",
        always("_lowest_index", "lowest.first_index <= wanted"),
    ),
    Mutant(
        "a-search-lists-at-every-missing-chunk",
        "A recovery times out among the delete markers of expired chunks.",
        "test_what_the_archive_has_is_found_without_crossing_a_marker",
        replaces("descend", "store.header(...)", "_last_readable(store, end.generation, number)"),
    ),
    Mutant(
        "a-404-is-proof",
        "A replay ends at a chunk that exists, and the writes after it are lost.",
        "test_a_listed_object_is_read_again_and_never_counts_as_absent",
        replaces("Objects.confirming_absence", "self._is_listed(key)", "False"),
    ),
    # ---- expiring
    Mutant(
        "only-the-newest-snapshot-keeps-chunks",
        "Points in time are lost whose snapshots are kept.",
        "test_hourly_snapshots_keep_their_chunks",
        replaces("expired_chunks", "kept_bases(...)", "kept_bases(...)[-1:]"),
    ),
    Mutant(
        "young-chunks-expire",
        "A shipper takes the number of an expired chunk for free.",
        EDGES,
        always("expired_chunks", "age_seconds"),
    ),
    Mutant(
        "expiry-trusts-revisions-after-a-rollback",
        "A snapshot from before a rollback has the higher revision, and the chunks that follow it are deleted.",
        "test_a_snapshot_before_a_rollback_keeps_its_chunks_beside_a_later_one_with_a_lower_revision",
        never("_oldest_needed", "revisions_mislead"),
    ),
    Mutant(
        "expiry-trusts-clocks-after-a-rollback",
        "A fast clock puts a snapshot behind a rollback, and the chunks that really follow it are deleted.",
        "test_a_snapshot_before_a_rollback_keeps_its_chunks_whatever_its_clock_says",
        replaces("ArchiveMap.ends_needed_by", "continuing[1:]", "continuing[:0]"),
    ),
    Mutant(
        "only-the-newest-series-keeps-chunks",
        "The time between a kept snapshot and the next series is lost.",
        "test_a_snapshot_where_two_series_meet_keeps_the_time_before_the_later_one",
        replaces("ArchiveMap.ends_needed_by", "continuing[1:]", "continuing[:0]"),
    ),
    Mutant(
        "expiry-trusts-a-fallen-revision",
        "A member that differs gives a later snapshot a lower revision, and the chunks of an earlier one are deleted.",
        "test_a_snapshot_of_a_member_that_differs_costs_no_snapshot_its_chunks",
        returns("_revision_has_fallen", "False"),
    ),
    Mutant(
        "expiry-overlooks-an-archived-series",
        "Chunks that S3 has archived are deleted, although a kept snapshot needs them.",
        "test_a_series_that_s3_has_archived_stays_while_a_kept_snapshot_may_need_it",
        never("_oldest_needed", "has_archived_series"),
    ),
    Mutant(
        "a-snapshot-ahead-of-the-archive-needs-no-chunk",
        "While shipping lags, the chunks that are about to continue a snapshot count as not needed.",
        MAP,
        replaces("ArchiveMap.ends_needed_by", "continuing[:1]", "[]"),
        replaces("ArchiveMap.ends_needed_by", "continuing[1:]", "continuing"),
    ),
    Mutant(
        "no-chunk-expires",
        "The archive grows for ever.",
        "test_chunks_expire_with_the_snapshots_that_need_them",
        returns("_oldest_needed", "1"),
    ),
    Mutant(
        "the-last-shipment-continues-another-history",
        "After a rollback, a stopping agent appends its entries to writes that were undone.",
        "test_a_disk_that_was_rolled_back_does_not_continue_the_archive",
        never("ChunkMaker.closing_chunk", "_was_rolled_back"),
    ),
)
