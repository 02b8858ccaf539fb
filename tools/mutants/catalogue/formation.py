"""Forming the first cluster, and the one start that each initial member gets."""

from tools.mutants.mutant import MANY, WALKS, Mutant, always, never, replaces, returns, sets, skips

MUTANTS = (
    Mutant(
        "claims-lack-the-raised-suffix",
        "An agent of the last release restores at a lower raft index than ours.",
        "tests/model/bucket/test_generation.py",
        returns("RAISED", "''"),
    ),
    Mutant(
        "a-restore-at-any-index",
        "An initial member restores at another raft index than its partners.",
        "tests/decide/membership/test_first_start_from_snapshot.py",
        returns("check_restore", "()"),
    ),
    Mutant(
        "a-restore-above-the-running-log",
        "A late initial member begins its log above the leader's, and acknowledges entries that it lacks.",
        "tests/decide/membership/test_first_start_from_snapshot.py",
        returns("_runs_below_start_index", "False"),
        sets("check_put_in_place", "the_cluster_has_reached_the_index_of_the_restore", "True"),
    ),
    Mutant(
        "no-claim",
        "An initial member that lost its disk starts again under its old ID, and has forgotten its vote.",
        WALKS,
        replaces(
            "start_initial_member",
            "s.observed.claim is None",
            "s.identity is None or not _is_disk_prepared(s.observed, s.identity, record)",
        ),
        replaces("start_initial_member", "not may_start(...)", "s.observed.claim is not None and not may_start(...)"),
        never("check_start_new", "observed.claim is None"),
        sets("check_start_new", "the_claim_belongs_to_this_disk", "True"),
        never("check_put_in_place", "observed.claim is None"),
        sets("check_put_in_place", "the_claim_belongs_to_this_disk", "True"),
        times=MANY,
    ),
    Mutant(
        "any-claim-is-ours",
        "Nonces are not compared, so a new disk starts on the claim of the disk that it replaced.",
        WALKS,
        replaces("start_initial_member", "s.observed.claim is None", "s.observed.claim is None or s.identity is None"),
        always("first_start.may_start", "nonce"),
        sets("check_start_new", "the_claim_belongs_to_this_disk", "True"),
        sets("check_put_in_place", "the_claim_belongs_to_this_disk", "True"),
        times=MANY,
    ),
    Mutant(
        "claim-before-identity",
        "The claim is written first. A crash before the identity file then looks like a lost disk: both start.",
        WALKS,
        replaces(
            "start_initial_member",
            "_claim_the_start(...)",
            "do(actions.WriteClaim(record.generation, Claim(s.me.instance, s.observed.nonce)), 'claim first')",
        ),
        replaces(
            "start_initial_member",
            "if not may_start(...): ...",
            "if not may_start(...):\n"
            "    me, nonce = s.me, s.observed.claim.nonce\n"
            "    fresh = Identity(\n"
            "        s.policy.cluster, me.instance, record.generation, Stage.STARTING, nonce, me.peer_url\n"
            "    )\n"
            "    return do(actions.StampIdentity(fresh, prepare=True), 'then the identity')",
        ),
        replaces("_check_action", "check_claim(...)", "()"),
        times=MANY,
    ),
    Mutant(
        "a-claim-of-this-round",
        "No initial member recognizes its own claim, so the cluster never forms.",
        "test_three_agents_started_in_any_order_form_one_cluster",
        replaces("_claim_the_start", "identity.nonce", "s.observed.nonce"),
        replaces("check_claim", "... == claim.nonce", "True"),
    ),
    Mutant(
        "one-agent-forms-a-cluster-alone",
        "The first agent that boots forms a cluster of one, without a majority of the fleet.",
        "test_one_of_three_never_founds_alone",
        returns("_reports_needed", "1"),
    ),
    Mutant(
        "a-majority-forms-a-cluster-at-once",
        "The grace period is skipped, so a slow boot gives a smaller first cluster.",
        "tests/simulation/test_formation.py",
        returns("_reports_needed", "quorum_of(fleet.desired_capacity)"),
    ),
    Mutant(
        "one-initial-member-is-left-out",
        "The record names fewer initial members than the cluster should have voters.",
        "test_three_agents_started_in_any_order_form_one_cluster",
        replaces("choose_by_peer_url", "count", "max(1, count - 1)"),
    ),
    Mutant(
        "every-instance-is-an-initial-member",
        "A fourth initial member makes four voters, which tolerate no more failures than three.",
        "test_four_instances_have_three_initial_members_and_a_standby_that_takes_over",
        replaces("choose_by_peer_url", "count", "count + 1"),
    ),
    Mutant(
        "a-terminating-instance-is-an-initial-member",
        "A terminating instance becomes an initial member instead of its replacement.",
        "test_an_instance_that_is_being_terminated_founds_nothing",
        never("reporting_instances", "terminating_or_in_warm_pool"),
    ),
    Mutant(
        "forming-beside-old-data",
        "The bucket was emptied, and new instances form a second cluster beside the old data.",
        "test_old_data_on_one_disk_keeps_the_others_from_forming",
        never("form_first_generation", "with_data"),
        sets("check_first", "no_instance_reports_data", "True"),
    ),
    Mutant(
        "forming-beside-snapshots",
        "The records were deleted, and an empty cluster forms although snapshots exist.",
        "test_snapshots_without_a_record_alert_and_no_cluster_forms",
        skips("form_first_generation", "s.observed.snapshots", "RECORDS_MISSING"),
        sets("check_first", "there_are_no_snapshots", "True"),
    ),
    Mutant(
        "forming-beside-an-import",
        "An empty cluster forms while `recover` is about to write the record of its import.",
        "test_an_abandoned_move_forms_no_cluster_and_alerts",
        skips("form_first_generation", "awaits_record", "Blocker.RESTORE"),
        sets("check_first", "there_are_no_snapshots", "True"),
    ),
    Mutant(
        "an-abandoned-import-never-alerts",
        "A move is abandoned, and the new site waits in silence.",
        "test_an_abandoned_move_forms_no_cluster_and_alerts",
        returns("first_generation._is_new", "True"),
    ),
    Mutant(
        "forming-beside-an-etcd",
        "New instances whose settings name another prefix form a second cluster.",
        "test_newcomers_with_another_prefix_found_nothing_beside_a_living_cluster",
        skips("form_first_generation", "CLUSTER_ELSEWHERE"),
        sets("check_first", "no_etcd_runs_in_the_fleet", "True"),
    ),
    Mutant(
        "an-unsound-bucket-arbitrates",
        "A store that ignores preconditions lets two agents each create the first generation.",
        "test_a_bucket_that_ignores_preconditions_founds_nothing",
        returns("alert_on_unsafe_bucket", "None"),
        always("_wait_for_unknown_facts", "BucketSound"),
        sets("check_create_generation", "the_bucket_honours_preconditions", "True"),
        sets("check_bucket", "the_bucket_can_arbitrate", "True"),
    ),
    Mutant(
        "expired-records-are-a-first-start",
        "A lifecycle rule has emptied the bucket of a parked cluster, which then starts empty.",
        "test_a_rule_that_expires_records_stops_the_first_cluster_until_it_is_gone",
        returns("_check_lifecycle_rules", "None"),
        sets("check_first", "no_rule_expires_the_records", "True"),
    ),
    Mutant(
        "no-group-is-a-capacity-of-one",
        "A group's tag is missing, and the first agent forms a cluster alone.",
        "test_groups_that_are_not_listed_are_no_desired_capacity",
        replaces("form_first_generation", "... < 1", "... < 0"),
    ),
    Mutant(
        "an-initial-member-that-joined-keeps-its-slot",
        "An initial member that joined as a learner is wiped, and then starts under its unused initial ID.",
        "test_a_late_initial_member_with_another_address_joins_and_never_uses_its_slot_again",
        replaces("_join", "_give_up_initial_slot(...)", "None"),
        replaces("_why_it_cannot_start", "s.me.instance not in ...", "..."),
    ),
    Mutant(
        "an-initial-member-needs-a-name",
        "An initial member that is terminated before its first start is never removed.",
        "test_an_initial_member_that_ends_before_its_first_start_is_replaced",
        returns("instance_of", "InstanceId(member.name)"),
    ),
    Mutant(
        "a-moved-initial-member-overlooks-its-entry",
        "An initial member's unnamed entry stays after its address changed, and etcd refuses every join.",
        "test_an_initial_member_that_changes_before_its_first_start_gets_a_member",
        replaces("Situation.entry_of", "instance_of(...)", "member.name"),
    ),
    Mutant(
        "an-unfit-initial-member-keeps-its-slot",
        "The other initial members wait for ever for one whose flags etcd refuses.",
        "test_initial_members_whose_flags_are_refused_too_late_make_way_for_the_other",
        replaces("_why_it_cannot_start", "etcd_refuses_flags(...)", "s.running"),
    ),
    Mutant(
        "only-initial-members-write-formed",
        "The last initial member's volume moves to another instance, and no instance joins any more.",
        "tests/decide/membership/test_running_member.py",
        replaces("write_formed", "record is None", "record is None or s.me.instance not in record.founders"),
    ),
    Mutant(
        "an-initial-member-never-records-its-id",
        "The identity file lacks the member ID, so only an operator can remove the member once it is damaged.",
        "test_damaged_data_is_replaced_by_a_new_member_and_nothing_is_lost",
        replaces("record_member_id", "... is Stage.MEMBER", "... is not Stage.JOINING"),
    ),
)
