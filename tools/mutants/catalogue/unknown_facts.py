"""A failed read or an unanswered write is taken for a definite answer."""

from tools.mutants.mutant import MANY, WALKS, Mutant, replaces, returns

MUTANTS = (
    Mutant(
        "an-unread-head-is-none",
        "All instances reboot while S3 is down. The bucket seems empty, so every agent alerts.",
        "test_all_rebooted_while_a_neighbour_is_down_start_in_place",
        replaces(
            "_head", "return try_read(...)", "head = try_read(...); return None if isinstance(head, Unknown) else head"
        ),
    ),
    Mutant(
        "an-unread-head-is-a-newer-one",
        "S3 fails, and every running etcd is stopped and its data quarantined.",
        WALKS,
        replaces(
            "fence_older_generation",
            "not isinstance(head, GenerationRecord)",
            'head is None or "not-asked" in repr(head)',
        ),
        replaces(
            "fence_older_generation",
            "... >= head.generation",
            "isinstance(head, GenerationRecord) and ... >= head.generation",
        ),
        replaces("fence_older_generation", "why = ...", "why = 'another generation exists'"),
        replaces("_check_fence", "exists(...)", "exists(...) | (not exists(observed.head).proven)"),
        times=MANY,
    ),
    Mutant(
        "an-unread-member-list-is-empty",
        "The others have no leader for a moment. A member concludes that it was removed, and is quarantined.",
        WALKS,
        replaces("_membership_through", "last = Unknown(...)", "last = Membership(cluster_id, (), voter_urls[0])"),
        times=MANY,
    ),
    Mutant(
        "an-unread-listing-of-snapshots-is-empty",
        "S3 fails for a moment, and the next generation starts from less than the newest snapshot.",
        "test_a_listing_that_failed_is_not_an_empty_one",
        replaces(
            "with_snapshots",
            "observed = replace(observed, snapshots=...)",
            "listed = ...; observed = replace(observed, snapshots=() if isinstance(listed, Unknown) else listed)",
        ),
    ),
    Mutant(
        "an-unread-fleet-is-empty",
        "EC2 fails while a voter is silent. Its instance seems not to exist, and the voter is removed.",
        WALKS,
        replaces(
            "reads.cluster._fleet",
            "return try_read(...)",
            "fleet = try_read(...); return Fleet((), ()) if isinstance(fleet, Unknown) else fleet",
        ),
        replaces(
            "Situation.proof_that_instance_ended",
            "if fleet.find(...) is None: ...",
            "if not fleet.instances: return 'not listed'",
        ),
        replaces(
            "has_ended",
            "if ... or observed.me.instance not in states: ...",
            "if ... or observed.me.instance not in states: return not states and silent",
        ),
        times=MANY,
    ),
    Mutant(
        "doubt-is-tried-again-at-once",
        "A start whose reply was lost is repeated, although etcd already runs.",
        "test_when_every_reply_is_lost_the_bucket_says_who_won",
        replaces(
            "rounds._carry_out",
            "result = act(...)",
            "result = act(...)\nif result.outcome is Outcome.MAYBE: result = act(...)",
        ),
    ),
    Mutant(
        "maybe-is-done",
        "All agents retry without a pause against a store that answers no write.",
        "test_a_store_that_answers_no_write_is_not_hammered",
        replaces("act", "Outcome.MAYBE", "actions.Outcome.DONE"),
    ),
    Mutant(
        "an-unknown-disk-stops-no-action",
        "A rule that runs without the disk's state moves a member to a copy of a disk that is still in use.",
        "tests/safety/test_unknown_facts.py",
        returns("_check_local_state", "()"),
    ),
)
