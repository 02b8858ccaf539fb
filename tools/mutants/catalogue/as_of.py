"""The bucket as of a time, and the plan of a recovery from it."""

from tools.mutants.mutant import Mutant, always, never, replaces, returns, sets

VIEW = "test_the_version_of_that_time_is_found_whatever_the_pages"
PLAN = "tests/cli/recover/plan/test_other_backups.py"
LIVING = "tests/cli/recover/plan/test_living_cluster.py"

MUTANTS = (
    Mutant(
        "the-second-of-as-of-counts",
        "An object that was forged in the second of the first deletion is restored.",
        VIEW,
        replaces("past_listings._as_of", "version.stored_at < time", "version.stored_at <= time"),
    ),
    Mutant(
        "the-last-version-before-as-of-counts",
        "An object that was overwritten before that time shows the forgery.",
        VIEW,
        replaces("past_listings._as_of", "not is_behind_a_deletion", "not is_behind_a_deletion and oldest is None"),
    ),
    Mutant(
        "as-of-looks-behind-a-deletion",
        "A snapshot that had been deleted before that time comes back, and is restored.",
        VIEW,
        replaces("past_listings._as_of", "is_behind_a_deletion = True", "pass"),
    ),
    Mutant(
        "a-backdated-manifest-counts",
        "An upload in parts is begun early and completed later, and its forged manifest appears in the past.",
        VIEW,
        always("past_listings._as_of", "endswith"),
    ),
    Mutant(
        "as-of-shows-no-data-in-parts",
        "No large snapshot can be restored from the bucket's versions.",
        VIEW,
        never("past_listings._as_of", "endswith"),
    ),
    Mutant(
        "a-long-gap-passes-for-expiry",
        "A cleanup had deleted the newest chunks, and `--as-of` shows none of the older ones.",
        "test_chunks_behind_a_long_gap_are_listed",
        replaces("past_chunks._have_expired", "newer.had_an_object(..., ...)", "True"),
    ),
    Mutant(
        "two-deletions-pass-for-expiry",
        "The newest chunks were deleted twice, and `--as-of` shows none of the older ones.",
        "test_two_deletions_of_the_newest_chunks_do_not_pass_for_retention",
        replaces("PastListing.had_an_object", "stored_at <= since", "True"),
    ),
    Mutant(
        "a-deletion-in-the-middle-passes-for-expiry",
        "The shipper went on behind two deletions by hand, and `--as-of` shows none of the chunks.",
        "test_a_deletion_in_the_middle_and_then_one_at_the_end_do_not_pass_for_retention",
        replaces("PastChunks.unexpired", "folder in self._known_incomplete", "True"),
    ),
    Mutant(
        "as-of-stops-at-deleted-chunks",
        "The shipper went on behind deleted chunks, and `--as-of` does not warn that those were deleted too.",
        "test_a_second_deletion_is_found_behind_the_chunks_of_the_first",
        replaces("PastChunks.first_deletion", "block.objects or has_expired", "True"),
    ),
    Mutant(
        "as-of-misses-an-archive-that-began-again",
        "The bucket was emptied earlier, and `recover --as-of` loses the writes after the snapshot.",
        "test_an_archive_that_began_again_is_found_behind_the_expired_one",
        returns("PastChunks._precedes_only_older", "True"),
    ),
    Mutant(
        "a-later-record-is-not-followed",
        "The new generation's record is not the newest, so the agents go on with the forged one.",
        PLAN,
        replaces("LiveBucket.last_used", "max(in_backups, self.newest_record)", "in_backups"),
    ),
    Mutant(
        "a-planted-object-awaits-the-generation",
        "The new generation gets a number for which a forged claim, report or chunk is waiting.",
        PLAN,
        never("LiveBucket.last_used", "CLEAR_NUMBERS"),
    ),
    Mutant(
        "a-snapshot-of-a-fast-clock-is-deleted",
        "A real snapshot is deleted as forged, because its instance's clock was a little ahead.",
        PLAN,
        replaces("LiveBucket.impossible", "now + CLEARLY_LATER", "now"),
    ),
    Mutant(
        "the-last-generations-snapshots-are-deleted",
        "The recovery deletes the real snapshots of the generation that it replaces.",
        PLAN,
        replaces("LiveBucket.impossible", "name.generation >= number", "name.generation >= number - 1"),
    ),
    Mutant(
        "a-forged-record-uses-up-the-revisions",
        "A record with a huge number is followed, and each skipped number raises the revisions.",
        PLAN,
        never("other_backups.why_refused", "MOST_SKIPPED"),
    ),
    Mutant(
        "a-later-handover-is-ignored",
        "A new generation begins beside released members that still serve.",
        PLAN,
        never("_why_unmanaged_may_serve", "is_open"),
    ),
    Mutant(
        "a-later-adoption-is-ignored",
        "A new generation begins beside the members of an adopted cluster that still serve.",
        PLAN,
        never("_why_unmanaged_may_serve", "is_adopted"),
    ),
    Mutant(
        "an-unread-record-is-no-adoption",
        "The newest record cannot be read, and a new generation begins beside the members that it may have adopted.",
        PLAN,
        replaces(
            "_why_unmanaged_may_serve",
            "live.other_head",
            "None if isinstance(live.other_head, Unknown) else live.other_head",
        ),
    ),
    Mutant(
        "as-of-wants-the-cluster-id-of-its-time",
        "A later generation is neither stopped nor read, so its locks and revoked rights go back.",
        LIVING,
        always("living_cluster", "is_trusted"),
    ),
    Mutant(
        "any-quorum-is-the-cluster-to-replace",
        "A replaced generation that still serves gives its outdated locks and accounts to the next one.",
        LIVING,
        never("living_cluster", "is_trusted"),
    ),
    Mutant(
        "a-mismatch-passes-for-silence",
        "The plan says that no quorum answers, while one serves with another cluster ID.",
        LIVING,
        returns("why_none_lives", "if_silent"),
    ),
    Mutant(
        "the-stop-names-a-forged-generation",
        "No agent stops its follower, so the cluster takes deletes and changes of accounts until it is replaced.",
        "test_the_quorum_that_answers_is_stopped_and_read",
        sets("read_report_as_of", "serving_generation", "max(record_numbers, default=None)"),
    ),
    Mutant(
        "a-forged-record-keeps-the-alarm",
        "An interrupted stop takes the forged record for a colleague's, and leaves the cluster refusing puts.",
        "test_an_interrupted_stop_brings_that_cluster_back",
        sets("writes.write_record", "untrusted_record", "0"),
    ),
    Mutant(
        "the-stop-points-the-agents-to-a-forged-record",
        "The alarm makes the agents fence the members whose locks and accounts were to be kept.",
        "test_a_stop_does_not_make_the_agents_follow_a_forged_record",
        returns("_followed_generation", "0"),
    ),
    Mutant(
        "as-of-stops-another-networks-cluster",
        "The same private addresses lead to another cluster, and the command raises the alarm there.",
        "test_as_of_stops_no_quorum_of_another_network",
        replaces("with_reach", "quorum_is_of_head(report)", "living_cluster(report) is not None"),
    ),
    Mutant(
        "the-first-of-two-quorums-counts",
        "A replaced generation is stopped and read, while the next one goes on taking writes.",
        "test_of_two_quorums_the_one_with_the_raised_revisions_counts",
        replaces("recover.reading._membership", "[*of_latest, *others]", "answers.values()"),
    ),
)
