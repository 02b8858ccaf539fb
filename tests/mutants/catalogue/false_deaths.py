"""What only looks dead, and what is left undone while one agent is in trouble."""

from __future__ import annotations

from tests.mutants.mutant import Change, Mutant, story

FALSE_DEATHS = (
    Mutant(
        "silence-of-ec2-counts",
        "two partial answers, minutes apart, remove a stopped voter (and its objection)",
        "whose data can come back",
        story("false_deaths", "time_without_an_answer_from_ec2_does_not_count"),
        (
            Change("model/memory.py", "if unbroken or name not in missing", "if name"),
            Change("safety/generation_checks.py", "names if answered else ()", "names"),
        ),
    ),
    Mutant(
        "a-listing-is-complete",
        "a stopped member that one listing lacks loses its writes to an older snapshot (and its objection)",
        "still holds are not in",
        story("false_deaths", "a_recovery_waits_for_an_instance_that_drops_out_of_the_listing"),
        (
            Change("model/expected.py", "return set(expected) - _of(expected, Standing.RULED_OUT)", "return set()"),
            Change("safety/generation_checks.py", "(earlier | grouped) -", "grouped -"),
        ),
    ),
    Mutant(
        "a-missing-instance-is-not-passed-on",
        "an agent that starts later restores an older snapshot",
        "still holds are not in",
        story("false_deaths", "an_agent_that_never_saw_that_instance_learns_of_it_from_reports"),
        (Change("decide/recovery/reporting.py", "awaited=_awaited(s),", "awaited=(),"),),
    ),
    Mutant(
        "durations-by-the-wall-clock",
        "a clock that is set forward removes a stopped voter",
        "whose data can come back",
        story("false_deaths", "a_step_of_the_clock_does_not_count"),
        (Change("loop/observe.py", "now, nonce = clients.clock.now()", "now, nonce = clients.clock.wall()"),),
    ),
    Mutant(
        "every-location-is-ours",
        "a copy of the settings in another region fences the cluster (and its objection)",
        "another region writes generation",
        story("false_deaths", "a_copy_in_another_region_leaves_an_idle_cluster_alone_and_both_alert"),
        (
            Change("decide/forming/first_generation.py", "location=o.me.location", "location=None"),
            Change("decide/alerts/location.py", "if s.o.location is not None or", "if s.running or"),
        ),
    ),
    Mutant(
        "a-foreign-disk-starts",
        "copied disks run a second cluster in another region",
        "names_both_locations",
        ("tests/decide/test_locating.py",),
        (Change("decide/alerts/location.py", "(s.leaving and not s.holds_data)", "s.leaving or s.holds_data"),),
    ),
    Mutant(
        "a-shared-bucket-alerts-for-ever",
        "the alert outlasts the copy",
        "alerts_while_the_copy_reports",
        ("tests/decide/test_locating.py",),
        (
            Change(
                "decide/alerts/location.py",
                "foreign_agents(s.memory)",
                "[each.report for each in s.memory.foreign_reports]",
            ),
        ),
    ),
    Mutant(
        "new-snapshots-are-no-sign-of-life",
        "a copy of the settings fences a cluster of older agents",
        "another region writes generation",
        story("false_deaths", "without_a_location_new_snapshots_show_that_the_cluster_lives"),
        (Change("decide/recovery/loss.py", "return None if self.doubt else ", "return "),),
    ),
    Mutant(
        "a-copy-is-a-moved-volume",
        "a second etcd starts under a living member's ID (and its objection)",
        "a_clone_joins",
        story("false_deaths", "a_clone_joins_as_a_new_member_and_the_original_stays"),
        (
            Change("decide/alerts/copied_disk.py", "identity.instance == s.me.instance", "identity.instance"),
            Change(
                "safety/checks.py",
                "return identity.member_id in answering or identity.instance in able",
                "return False",
            ),
        ),
    ),
    Mutant(
        "only-the-leaders-agent-removes",
        "a dead member stays while that agent is in trouble",
        "it took longer",
        story("one_in_trouble", "a_terminated_voter_is_replaced_within_two_minutes"),
        (Change("decide/membership/removing.py", " or _stands_in(s, member, membership)", ""),),
    ),
    Mutant(
        "only-its-own-agent-promotes",
        "a spare whose agent is in trouble blocks every replacement",
        "it took longer",
        story("one_in_trouble", "a_terminated_voter_is_replaced_within_two_minutes"),
        (Change("decide/membership/promoting.py", "if learner.name in fit and", "if not fit and"),),
    ),
    Mutant(
        "a-founder-needs-a-name",
        "an initial member that ended before its first start stays for ever",
        "it took longer",
        story("one_in_trouble", "a_founder_that_ends_before_its_first_start_is_replaced"),
        (Change("model/founders.py", "if member.name or record is None or not initial:", "if member:"),),
    ),
    Mutant(
        "a-moved-founder-overlooks-its-entry",
        "its nameless entry stays, and etcd refuses every join",
        "it took longer",
        story("one_in_trouble", "a_founder_that_changes_before_its_first_start_gets_a_member"),
        (Change("decide/membership/joining.py", "instance_of(entry, s.record, s.memory.formed)", "entry.name"),),
    ),
    Mutant(
        "an-unfit-founder-keeps-its-place",
        "the other initial members wait for it for ever",
        "it took longer",
        story("one_in_trouble", "founders_whose_flags_are_refused_too_late_make_way_for_the_other"),
        (Change("decide/recovery/recovering.py", "if refuses_its_flags(s) else", "if s.running else"),),
    ),
    Mutant(
        "any-listing-confirms-an-end",
        "a member leaves although only its root volume is replaced",
        "an_incomplete_listing",
        story("replacing_roots", "an_incomplete_listing_confirms_no_end"),
        (Change("model/memory.py", " and told.lifecycle_of(instance) is not None", ""),),
    ),
    Mutant(
        "a-garbled-record-is-forgotten",
        "the alert lasts one round in a hundred, and never fires",
        "record",
        ("tests/decide/test_contradicting.py",),
        (Change("decide/no_action.py", "(s.memory.head_unread)", "()"),),
    ),
)
