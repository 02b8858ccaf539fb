"""Contradictory facts and wrong settings: the agent must stop and alert the operator."""

from tools.mutants.mutant import Mutant, never, replaces, returns, skips

MUTANTS = (
    Mutant(
        "a-claim-that-makes-no-sense-is-waited-for",
        "An initial member never starts because its claim is malformed, and there is no alert.",
        "tests/decide/alerts/test_contradictions.py",
        replaces("alert_on_invalid_record", "alert_if_invalid(s.observed.formed, s.observed.claim)", "None"),
    ),
    Mutant(
        "a-garbled-record-is-forgotten",
        "The alert for a malformed record lasts one round in a hundred, so it never fires.",
        "tests/decide/alerts/test_contradictions.py",
        replaces("keep_invalid_record_alert", "alert_if_invalid(...)", "alert_if_invalid()"),
    ),
    Mutant(
        "a-lost-identity-raises-no-alert",
        "A member whose data has no identity file stays down without an alert.",
        "test_data_of_uncertain_origin_is_neither_started_nor_moved",
        replaces("alert_on_missing_identity", "holds_data", "s.running"),
    ),
    Mutant(
        "a-disk-of-another-cluster-is-ours",
        "A staging volume is attached by mistake, and its etcd starts in production.",
        "test_data_of_uncertain_origin_is_neither_started_nor_moved",
        replaces("alert_on_foreign_cluster", "s.identity is not None", "s.running and s.identity is not None"),
    ),
    Mutant(
        "an-emptied-bucket-raises-no-alert",
        "The records were deleted or the settings name the wrong bucket, and there is no alert.",
        "test_a_deleted_marker_stops_no_etcd",
        replaces("alert_on_bucket_behind_disk", "s.identity is None", "s.identity is None or s.record is None"),
    ),
    Mutant(
        "a-replaced-member-restarts-beside-an-emptied-bucket",
        "The bucket was emptied, and the data of a replaced generation starts beside its successor.",
        "test_a_replaced_member_stays_down_beside_an_emptied_bucket",
        never("restart_without_record", "why_not_to_start"),
        returns("is_not_superseded", "True"),
    ),
    Mutant(
        "a-successor-gets-no-time-to-report",
        "A replaced voter that cannot reach its successor starts before that has noticed the emptied bucket.",
        "test_a_replaced_only_voter_awaits_its_successors_report",
        replaces("_open_question", "s.policy.head_interval", "timedelta(0)"),
    ),
    Mutant(
        "silence-beside-an-older-record-proves-enough",
        "Old data starts beside a cluster that formed after the bucket was emptied.",
        "test_a_member_stays_down_beside_an_older_record_while_another_instance_is_silent",
        returns("_open_question", "None"),
        returns("_is_no_new_cluster", "True"),
    ),
    Mutant(
        "only-running-instances-can-serve-a-new-cluster",
        "Old data starts beside a cluster that formed after the bucket was emptied, and is stopped.",
        "test_an_only_voter_stays_down_beside_a_cluster_that_formed_in_the_emptied_bucket",
        replaces("_open_question", "fleet.live", "fleet.up"),
        returns("_is_no_new_cluster", "True"),
    ),
    Mutant(
        "no-check-of-a-start-without-a-record",
        "A mistake in the rule could start a replaced generation while the bucket is empty.",
        "tests/decide/membership/test_restart_without_record.py",
        replaces("is_not_superseded", "observed.other_clusters == {}", "True"),
    ),
    Mutant(
        "records-are-written-without-claims",
        "A voter that loses its disk after `recover --records` starts as an initial member of a second cluster.",
        "test_a_voter_of_the_new_record_that_loses_its_disk_joins_as_a_new_member",
        skips("recover.records._write", "write_claim", "plan.claims"),
    ),
    Mutant(
        "our-own-word-for-our-cluster",
        "An etcd of another cluster serves clients, because its ID is compared only with its own disk.",
        "tests/decide/alerts/test_contradictions.py",
        replaces("alert_on_wrong_cluster_id", "... == formed.cluster_id", "... == identity.cluster_id"),
    ),
    Mutant(
        "corruption-is-passed-over",
        "A CORRUPT alarm is missed, so the member with the good copy may be removed and get the bad one.",
        "test_a_corrupt_alarm_stops_removals",
        replaces("alert_on_corruption", '"CORRUPT" in ...', '... == "etcdserver: corrupt cluster"'),
    ),
    Mutant(
        "an-etcd-that-loses-writes-is-started",
        "A version that loses writes raises the alert only once it runs, and may have lost some.",
        "tests/decide/alerts/test_contradictions.py",
        replaces("alert_on_corrupting_version", "isinstance(..., str)", "s.running"),
    ),
    Mutant(
        "settings-are-not-compared",
        "A new instance with another TLS mode reports only that no quorum answers.",
        "tests/decide/alerts/test_settings.py",
        never("alert_on_wrong_settings", "without_a_cluster"),
    ),
)
