"""Another version of etcd: forward, one at a time, with a way back."""

from __future__ import annotations

from tests.mutants.mutant import Change, Mutant, story

OLDER_IS_LET_PASS = Change(
    "decide/upgrade/rules.py",
    "    problem = next(problems, None)\n",
    "    problem = next((each for each in problems if each.kind is not Reason.DOWNGRADE), None)\n",
)

BY_VALUES = ("tests/decide/test_upgrading.py",)

UPGRADING = (
    Mutant(
        "an-older-etcd-is-started",
        "etcd 3.4 writes to the data of a 3.5 before it gives up (and its objection)",
        "an_older_binary_is_not_started",
        story("upgrading", "an_older_binary_is_not_started_on_newer_data"),
        (
            OLDER_IS_LET_PASS,
            Change(
                "safety/checks.py",
                "its_data_is_of_no_newer_version=not _is_too_old(o),",
                "its_data_is_of_no_newer_version=True,",
            ),
        ),
    ),
    Mutant(
        "an-older-etcd-joins",
        "an entry stays in the list that can never start, and nobody else can join (and its objection)",
        "an_older_image_joins_nothing",
        story("upgrading", "an_older_image_joins_nothing_and_leaves_no_entry"),
        (
            OLDER_IS_LET_PASS,
            Change(
                "safety/checks.py",
                "not_all_members_run_a_newer_etcd=not _is_outrun(o),",
                "not_all_members_run_a_newer_etcd=True,",
            ),
        ),
    ),
    Mutant(
        "no-way-back",
        "the first member of a newer version comes, and no snapshot of the older one is there",
        "waits_for_a_fresh_snapshot",
        story("upgrading", "the_first_of_the_newer_waits_for_a_fresh_snapshot"),
        (Change("decide/upgrade/rules.py", "if checks.lines_of(others) == {cluster}:", "if False:"),),
    ),
    Mutant(
        "two-that-are-upgraded-wait-for-each-other",
        "two of five hosts get the next etcd and reboot together: both stay down, and one more loss costs the quorum",
        "took longer",
        story("upgrading", "two_of_five_that_are_upgraded_together_do_not_wait_for_each_other"),
        (
            Change(
                "decide/upgrade/rules.py",
                "    others = _others(s, learners_too=True)\n",
                "    others = _others(s, learners_too=True)\n    yield from checks.unwell_members(others)\n",
            ),
        ),
    ),
    Mutant(
        "a-version-is-skipped",
        "etcd 3.7 is started on data of 3.5, which nobody has tried",
        "skips a minor version",
        story("upgrading", "a_member_is_upgraded_in_place_and_one_that_skips_a_version_is_not_started"),
        (Change("decide/upgrade/rules.py", "if line > next_minor(cluster):", "if False:"),),
    ),
    Mutant(
        "whoever-is-here-founds",
        "founders that cannot read the seed keep the others from a quorum (and its objection)",
        "half_upgraded",
        story("upgrading", "a_fleet_that_is_half_upgraded_recovers_with_whoever_can_read_the_snapshot"),
        (
            Change(
                "decide/recovery/recovering.py",
                "for each, said in reported.items() if not is_newer_minor(of_etcd, said.etcd_version)}",
                "for each, said in reported.items()}",
            ),
            Change(
                "safety/generation_checks.py",
                "every_founder_can_read_its_source=all(_reads(o.manifest, each, record) for each in _speaking(o)),",
                "every_founder_can_read_its_source=True,",
            ),
        ),
    ),
    Mutant(
        "who-leaves-is-kept-by-its-version",
        "a member that cannot start any more is told to leave, and its hook waits for an operator",
        "who_leaves_tries",
        BY_VALUES,
        (
            Change(
                "decide/upgrade/rules.py",
                "if s.running or not s.holds_data or s.leaving else",
                "if s.running or not s.holds_data else",
            ),
        ),
    ),
    Mutant(
        "a-newcomer-is-checked-too-late",
        "whoever cannot join has its last member removed all the same, and signs its disk for the next one",
        "before_its_disk_is_prepared",
        BY_VALUES,
        (
            Change(
                "decide/upgrade/rules.py",
                "if s.running or s.holds_data or isinstance(s.o.membership, Unknown) else",
                "if s.running or s.identity is None or isinstance(s.o.membership, Unknown) else",
            ),
        ),
    ),
    Mutant(
        "a-bad-version-forms-a-cluster",
        "a cluster of etcd 3.6.2 is formed, and can never replace a member",
        "forms_no_first_cluster",
        BY_VALUES,
        (Change("decide/upgrade/rules.py", "if s.o.head is None else None", "if False else None"),),
    ),
    Mutant(
        "a-downgrade-stops-healing",
        "the downgrade stays enabled, so etcd refuses every new member",
        "took longer",
        story("upgrading", "a_lost_member_is_replaced_during_a_downgrade"),
        (
            Change("decide/membership/joining.py", "if _is_downgrading(s):", "if False:"),
            Change("decide/membership/joining.py", "and not s.memory.downgrade_cancelled:", "and False:"),
        ),
    ),
    Mutant(
        "a-downgrade-may-end-too-early",
        "the safety check lets a downgrade end before the new entry holds the cluster's version down",
        "between_the_new_entry_and_its_start",
        BY_VALUES,
        (Change("safety/checks.py", "our_entry_is_unstarted=any(", "our_entry_is_unstarted=True or any("),),
    ),
    Mutant(
        "a-reboot-skips-the-version-check",
        "a rebooted agent does not look for the quorum, and so starts any etcd",
        "no_initial_member_is_left",
        story("upgrading", "a_reboot_into_a_bad_version_is_checked_where_no_initial_member_is_left"),
        (Change("decide/polling.py", " and not changes_the_version(near)", ""),),
    ),
)
