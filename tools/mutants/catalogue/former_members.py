"""The later member list, by which the proof of loss drops former members."""

from tools.mutants.mutant import Mutant, always, never, replaces, returns, sets, skips

VALUES = "tests/decide/recovery/test_former_members.py"
HISTORIES = "tests/properties/test_former_members.py"

MUTANTS = (
    Mutant(
        "former-members-are-awaited",
        "An old cluster waits for instances that were terminated months ago.",
        VALUES,
        returns("later_list", "None"),
    ),
    Mutant(
        "a-rescue-hides-the-later-list",
        "The proof fails again after the survivor's rescue, which is then the newest snapshot.",
        VALUES,
        always("newest_served", "is_of_a_serving_member"),
    ),
    Mutant(
        "a-rescue-is-a-later-list",
        "One survivor's stale list drops members that joined after it.",
        VALUES,
        always("later_list", "is_of_a_serving_member"),
    ),
    Mutant(
        "a-later-date-is-a-later-list",
        "A slow upload, or a copied bucket's new date, drops a member that joined after the snapshot.",
        HISTORIES,
        always("former_members._supersedes", "is_later_in_the_log"),
    ),
    Mutant(
        "a-longer-log-is-a-later-list",
        "A snapshot drops the members of disks that were put back after it.",
        VALUES,
        always("former_members._supersedes", "is_later_by_date"),
    ),
    Mutant(
        "lists-are-compared-across-a-rollback",
        "The list of one history drops the members of another.",
        VALUES,
        always("former_members._supersedes", "is_one_history"),
    ),
    Mutant(
        "a-fresh-report-is-superseded",
        "A member that a survivor still lists is dropped, although its vote can elect that survivor.",
        VALUES,
        never("mentions_in", "is_fresh"),
    ),
    Mutant(
        "a-new-instance-is-a-former-member",
        "EC2 lags, and an instance that has joined again is dropped while it serves.",
        "test_a_new_instance_that_the_later_list_lacks_may_have_joined_again",
        returns("Terminations.is_old_enough", "True"),
    ),
    Mutant(
        "a-known-instance-is-a-former-member",
        "An instance is dropped although EC2 knows it, or was not asked.",
        HISTORIES,
        replaces("members.find_former", "former.instances & unknown", "former.instances"),
    ),
    Mutant(
        "an-unnamed-member-loses-its-instance",
        "A member that is still listed is dropped with the only document that has its name.",
        VALUES,
        skips("former_by", "update"),
    ),
    Mutant(
        "the-later-list-is-not-accounted-for",
        "After a rescue, a list drops members while its own are unknown.",
        VALUES,
        returns("members._is_covered", "True"),
    ),
    Mutant(
        "old-documents-prove-an-age-in-any-account",
        "An idle cluster in another account counts as terminated after five minutes.",
        VALUES,
        returns("Terminations.is_at_home", "True"),
    ),
    Mutant(
        "the-safety-check-asks-for-no-later-list",
        "Only the rule knows which members may be dropped. The safety check does not.",
        VALUES,
        sets("check_loss", "only_former_members_are_dropped", "True"),
    ),
)
