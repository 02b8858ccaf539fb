"""Fences, restarts, moves and votes of a cluster that lives."""

from __future__ import annotations

from tests.mutants.mutant import MANY, WALKS, Change, Mutant, story

RESTARTING = ("tests/decide/test_restarting.py",)

LIVING = (
    Mutant(
        "fences-are-ignored",
        "a member of the old generation restarts although the bucket names a newer one (and its objection)",
        "took longer",
        WALKS,
        (
            Change(
                "decide/membership/fencing.py",
                "    if identity.generation >= head.generation:\n",
                "    if identity.generation >= 1:\n",
            ),
            Change(
                "safety/checks.py",
                "and not (isinstance(head, GenerationRecord) and head.generation != identity.generation),",
                "and True,",
            ),
        ),
        MANY,
    ),
    Mutant(
        "data-moves-under-a-running-etcd",
        "what is fenced is moved aside before its etcd has stopped (and its objection)",
        "under a running etcd",
        story("living", "fencing_survives_the_death_of_the_agent_at_any_step"),
        (
            Change(
                "decide/membership/fencing.py",
                "s.identity.stage is not Stage.FENCED or not s.running:",
                "s.identity.stage is not Stage.FENCED or s.running:",
            ),
            Change("safety/checks.py", "        etcd_has_stopped=still,\n", "        etcd_has_stopped=True,\n"),
        ),
    ),
    Mutant(
        "a-late-founder-is-a-removed-one",
        "the data that a founder has just restored is set aside, because the others do not know its name yet",
        "restored_data",
        ("tests/decide/test_fencing.py",),
        (
            Change(
                "decide/membership/fencing.py",
                "if s.own_entry(membership) is not None or _keeps_a_seat(identity, membership):",
                "if s.own_entry(membership) is not None:",
            ),
        ),
    ),
    Mutant(
        "a-removed-member-waits-for-a-leader",
        "it was away while every peer that it knows was replaced: its etcd never hears that it was removed",
        "took longer",
        story("seldom_met", "a_member_that_nobody_can_tell_of_its_removal"),
        (
            Change(
                "decide/membership/fencing.py", "    if s.running and not _is_never_told(s):\n", "    if s.running:\n"
            ),
        ),
    ),
    Mutant(
        "a-removed-leader-is-stopped-at-once",
        "its etcd is stopped before the others have heard that its removal is committed (and its objection)",
        "is_left_to_etcd_to_end",
        ("tests/decide/test_fencing.py",),
        (
            Change("decide/membership/fencing.py", "s.o.now - since >= UNTOLD", "s.o.now >= since"),
            Change(
                "safety/checks.py",
                "o.now - (memory.members_since or o.now) >= timedelta(seconds=30)",
                "o.now >= (memory.members_since or o.now)",
            ),
        ),
    ),
    Mutant(
        "a-move-is-not-told-first",
        "a member starts at an address at which nobody can reach it",
        "is_told_of_before_it_starts",
        story("living", "a_member_that_moved_keeps_its_id_and_is_told_of_before_it_starts"),
        (
            Change(
                "decide/membership/restarting.py",
                "s.running or identity.peer_url == s.me.peer_url:\n        return None\n    moved",
                "s.running or identity.peer_url:\n        return None\n    moved",
            ),
        ),
    ),
    Mutant(
        "a-quorum-is-waited-for-until-it-is-told",
        "all instances but one moved at once, and each waits for the others before it starts",
        "took longer",
        story("living", "when_all_but_one_moved_at_once_they_start_and_correct_the_list"),
        (
            Change(
                "decide/membership/restarting.py",
                "    if since is not None and s.o.now - since >= s.policy.address_grace:\n",
                "    if since is None:\n",
            ),
        ),
    ),
    Mutant(
        "a-wrong-address-stays",
        "all instances but one moved at once: the list is never put right, and nobody can join",
        "correct_the_list",
        story("living", "when_all_but_one_moved_at_once_they_start_and_correct_the_list"),
        (
            Change(
                "decide/membership/settling.py",
                "    if there not in entry.peer_urls:\n",
                "    if not entry.peer_urls:\n",
            ),
        ),
    ),
    Mutant(
        "a-new-port-is-told-of-too-early",
        "agents get a new etcd.peer_port: the list names ports where nobody listens, and no member finds another again"
        " (and its objection)",
        "each is listed where it listens",
        story("living", "a_new_port_is_told_of_when_etcd_restarts_and_not_when_its_agent_does"),
        (
            Change(
                "decide/membership/settling.py",
                "    there = s.me.peer_url if s.me.peer_url in listens_at else listens_at[0]\n",
                "    there = s.me.peer_url\n",
            ),
            Change("safety/checks.py", "listens_elsewhere=not elsewhere,", "listens_elsewhere=True,"),
        ),
    ),
    Mutant(
        "a-new-port-is-a-move",
        "a fleet reboots with another etcd.peer_port, and everybody looks for the others where they were",
        "it took longer than",
        story("living", "all_rebooted_with_a_new_port_find_each_other_at_the_old_one"),
        (Change("decide/membership/restarting.py", "compare=compare, known_at=known_at)", "compare=compare)"),),
    ),
    Mutant(
        "spares-vote",
        "four voters, then six: each write waits for more disks, and no more failures are survived",
        "have_three_founders",
        story("forming", "four_instances_have_three_founders_and_a_spare_that_takes_over"),
        (Change("decide/membership/promoting.py", ">= voters_wanted(membership, fleet)", "> 7"),),
    ),
    Mutant(
        "a-full-database-stays-full",
        "the restored cluster has an alarm of a member that is no more, and refuses every write",
        "accepts_writes_again",
        story("recovering", "a_full_database_that_was_restored_accepts_writes_again"),
        (
            Change(
                "decide/membership/settling.py",
                "if alarm.kind is AlarmKind.NOSPACE and membership.find(alarm.member) is None:",
                "if alarm.kind is None:",
            ),
        ),
    ),
    Mutant(
        "a-start-before-a-look",
        "an etcd of an older generation starts, because this round did not ask which one is the newest",
        "it_must_have_been_tried",
        RESTARTING,
        (
            Change(
                "decide/membership/restarting.py",
                "    if s.running or s.o.head != NOT_ASKED:\n",
                "    if s.running or s.identity is not None or s.o.head != NOT_ASKED:\n",
            ),
        ),
    ),
    Mutant(
        "no-back-off",
        "an etcd that cannot run is started every second, for days",
        "TestBackOff",
        RESTARTING,
        (
            Change(
                "decide/membership/restarting.py",
                "    if s.running or due is None or due <= timedelta(0):\n",
                "    if s.running or due is None or due <= s.policy.restart_backoff_max / 2:\n",
            ),
        ),
    ),
    Mutant(
        "a-restart-waits-for-a-quorum",
        "the whole fleet reboots, and everybody waits for the others",
        "all_instances_rebooted",
        story("living", "all_instances_rebooted_are_the_same_cluster_again"),
        (
            Change(
                "decide/membership/restarting.py",
                "    if identity is None or not s.holds_data or s.running:\n        return None\n    alone",
                "    if identity is None or not s.holds_data or s.running or isinstance(s.o.membership, Unknown):\n"
                "        return None\n    alone",
            ),
        ),
    ),
    Mutant(
        "a-founder-never-learns-its-member",
        "its disk does not say which member it holds: damaged, it stays in the list, and a human has to help",
        "damaged_data_is_replaced",
        story("healing", "damaged_data_is_replaced_by_a_new_member_and_nothing_is_lost"),
        (
            Change(
                "decide/membership/settling.py",
                "identity.stage not in (Stage.STARTING, Stage.JOINING)",
                "identity.stage is not Stage.JOINING",
            ),
        ),
    ),
    Mutant(
        "only-founders-tell-that-it-formed",
        "the volume of the last one is attached to another instance, and nobody joins its cluster any more",
        "may_have_moved",
        ("tests/decide/test_settling.py",),
        (
            Change(
                "decide/membership/settling.py",
                "if s.o.formed is not None or record is None or",
                "if s.o.formed is not None or record is None or s.me.instance not in record.founders or",
            ),
        ),
    ),
    Mutant(
        "an-outage-without-a-reason",
        "no quorum answers, and an operator is not told whom the recovery waits for",
        "long_out_of_date",
        story("odd_survivors", "a_list_that_is_long_out_of_date_is_waited_for_until_an_operator_speaks"),
        (
            Change(
                "decide/recovery/recovering.py",
                "but no quorum answers: {s.o.membership}{what_blocks(s)}",
                "but no quorum answers",
            ),
        ),
    ),
    Mutant(
        "a-voter-asks-for-a-vote",
        "while one is missing the others ask for the vote that they have, and do nothing else (and its objection)",
        "protected",
        story("protecting"),
        (
            Change(
                "decide/membership/promoting.py",
                "if entry is None or not entry.is_learner:",
                "if entry is None or s.leaving:",
            ),
            Change(
                "safety/checks.py",
                "it_is_a_learner_of_a_list_with_a_quorum=entry is not None and entry.is_learner",
                "it_is_in_a_list_with_a_quorum=entry is not None",
            ),
        ),
    ),
    Mutant(
        "a-spare-votes-because-it-moved",
        "etcd makes a voter of a learner whose address is corrected (and its objection)",
        "gets_no_vote_by_it",
        story("seldom_met", "a_spare_that_moves_gets_no_vote_by_it"),
        (
            Change("decide/membership/restarting.py", "    if entry.is_learner:\n", "    if not entry.started:\n"),
            Change(
                "safety/checks.py",
                "it_is_a_voter_of_a_list_with_a_quorum=entry is not None and not entry.is_learner",
                "it_is_in_a_list_with_a_quorum=entry is not None",
            ),
        ),
    ),
    Mutant(
        "a-members-own-alarm-is-taken-back",
        "a member whose database is full accepts writes until its disk is (and its objection)",
        "never_a_members_own",
        ("tests/decide/test_settling.py",),
        (
            Change(
                "decide/membership/settling.py",
                "if alarm.kind is AlarmKind.NOSPACE and membership.find(alarm.member) is None:",
                "if alarm.kind is AlarmKind.NOSPACE:",
            ),
            Change(
                "safety/checks.py",
                "whoever_raised_it_is_no_member_or_room_was_made=gone or memory.compacted is not None,",
                "whoever_raised_it_is_no_member_or_room_was_made=True,",
            ),
        ),
    ),
    Mutant(
        "a-healthy-cluster-waits",
        "all is well, and every agent says that something keeps it: nobody looks when something does",
        "healthy_three_rests",
        ("tests/decide/test_settling.py",),
        (Change("decide/no_action.py", "return do(NoAction(), f", "return do(Wait(Blocker.IGNORANCE), f"),),
    ),
)
