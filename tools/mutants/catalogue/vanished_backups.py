"""The alert for backups that have left the bucket."""

from tools.mutants.mutant import Mutant, replaces, returns, skips

MUTANTS = (
    Mutant(
        "only-the-own-retention-counts",
        "A lower retention that rolls through the fleet pages the operator.",
        "test_the_least_retention_counts_until_the_bucket_was_listed_without_it",
        returns("retention.least", "retentions[0]"),
    ),
    Mutant(
        "an-overwritten-snapshot-is-unchanged",
        "Garbage of the same size replaces the snapshots, and no agent says so.",
        "test_a_snapshot_is_lost_however_it_is_hidden",
        replaces("snapshots._is_unchanged", "was.age_seconds + passed_seconds", "0"),
    ),
    Mutant(
        "an-expired-chunk-has-vanished",
        "A chunk that expires between a listing and the check pages the operator.",
        "test_a_chunk_counts_only_while_replays_start_from_a_snapshot_before_it",
        returns("needed_chunks", "sorted(first_chunks.values())"),
    ),
    Mutant(
        "the-shippers-test-gives-no-time",
        "The advised `--as-of` lacks chunks that the bucket had.",
        "test_deleted_chunks_after_the_newest_snapshot",
        skips("ChunkCheck._question", "time_before_failed_test"),
    ),
)
