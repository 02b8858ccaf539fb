"""Who goes, what it leaves behind, and what keeps it."""

from __future__ import annotations

from tests.mutants.mutant import MANY, Change, Mutant, story

RULES = ("tests/decide/test_leaving.py",)

LEAVING = (
    Mutant(
        "a-leaver-takes-the-quorum-along",
        "a voter removes itself while another is away: the last one cannot write (and its objection)",
        "others_have_no_quorum",
        RULES,
        (
            Change(
                "decide/lifecycle/terminating.py",
                "    if not quorum_survives_without(entry, membership, s.o.answers):\n",
                "    if not quorum_survives_without(entry, membership, s.o.answers) and not s.leaving:\n",
            ),
            Change(
                "safety/checks.py",
                "a_quorum_of_what_remains_answers=entry.is_learner or _remains(entry, o.membership, o),",
                "a_quorum_of_what_remains_answers=True,",
            ),
        ),
    ),
    Mutant(
        "the-last-voter-removes-itself",
        "a fleet of one is told to go while somebody is wanted (and its objection)",
        "somebody_is_wanted",
        RULES,
        (
            Change(
                "decide/lifecycle/terminating.py",
                "    if not others:\n        return _alone(s, membership)\n",
                '    if not others:\n        return do(RemoveMember(entry.id), "we leave")\n',
            ),
            Change(
                "safety/checks.py",
                "a_quorum_of_what_remains_answers=entry.is_learner or _remains(entry, o.membership, o),",
                "a_quorum_of_what_remains_answers=True,",
            ),
        ),
    ),
    Mutant(
        "a-hook-is-not-kept",
        "what takes longer than the hook's timeout is cut off in the middle",
        "HeartbeatHook",
        RULES,
        (
            Change(
                "decide/lifecycle/terminating.py",
                "    if s.o.now < due or _was",
                "    if s.o.now < due or s.leaving or _was",
            ),
        ),
    ),
    Mutant(
        "a-new-agent-takes-its-time-with-the-hook",
        "an agent that is restarted just before a heartbeat lets a short hook run out",
        "has_heard_of_it",
        RULES,
        (
            Change(
                "decide/lifecycle/terminating.py",
                "due = since + FIRST_HEARTBEAT if",
                "due = since + HEARTBEAT_EVERY if",
            ),
        ),
    ),
    Mutant(
        "let-go-before-it-is-out",
        "the hook is completed while the member serves, with whatever it holds (and its objection)",
        "is let go",
        story("leaving", "a_survivor_is_kept_until_what_it_holds_is_in_the_bucket"),
        (
            Change(
                "decide/lifecycle/terminating.py",
                "    if not s.running and not s.holds_data:\n        return _give",
                "    if s.leaving:\n        return _give",
            ),
            Change(
                "safety/checks.py",
                "nothing_here_is_needed=no_data or fenced or removed or _is_saved(o),",
                "nothing_here_is_needed=True,",
            ),
        ),
    ),
    Mutant(
        "a-rescue-is-not-waited-for",
        "the last voter's disk is fenced before what it alone holds is in the bucket (and its objection)",
        "of a lineage that lives",
        story("going_to_zero"),
        (
            Change("decide/lifecycle/terminating.py", " or not _is_made(s):\n", ":\n"),
            Change("safety/checks.py", "all_that_it_holds_is_saved=_is_saved(o)", "all_that_it_holds_is_saved=True"),
        ),
    ),
    Mutant(
        "the-last-log-is-read-late",
        "an only voter that EC2 takes in a few seconds stops, and its agent waits before it saves the log",
        "at_once",
        ("tests/decide/test_attention.py",),
        (
            Change(
                "decide/polling.py",
                "    return stopped and memory.going_since is not None and",
                "    return stopped and memory.no_quorum_since is None and",
            ),
        ),
    ),
    Mutant(
        "let-go-without-a-fence",
        "the hook is completed and the instance lives on: its etcd starts again, and what it acknowledges is lost",
        "never_serves_again",
        story("going_to_zero", "who_is_let_go_and_lives_on_never_serves_again"),
        (
            Change(
                "decide/lifecycle/terminating.py",
                "    return do(StampIdentity(replace(s.identity, stage=Stage.FENCED), ends=True), because)\n",
                "    return _complete(s, because)\n",
            ),
        ),
    ),
    Mutant(
        "a-copy-proves-a-loss",
        "the last voter's save fails once, and its agent waits for the proof of a loss until EC2 takes the disk",
        "the_last_save_is_tried_again",
        story("leaving", "the_last_save_is_tried_again_while_there_is_time"),
        (
            Change(
                "model/memory.py",
                "(rule == COPYING and memory.proven_lost == generation)",
                "rule == COPYING",
            ),
        ),
    ),
    Mutant(
        "a-hook-is-completed-once",
        "IMDS told of the end before the hook waited: the instance stays until the hook runs out",
        "took longer",
        story("leaving", "a_hook_that_begins_to_wait_late_is_completed_all_the_same"),
        (
            Change(
                "decide/lifecycle/terminating.py",
                "    return at is not None and s.o.now - at < COMPLETE_EVERY\n",
                "    return at is not None\n",
            ),
        ),
    ),
    Mutant(
        "no-spare-is-waited-for",
        "a voter goes before the spare has its vote: for a while two serve, and none may fail",
        "a_spare_gets_the_vote",
        story("leaving", "a_spare_gets_the_vote_of_one_that_only_ec2_takes"),
        (
            Change(
                "decide/lifecycle/terminating.py",
                "< SPARE_PATIENCE and not _in_a_hurry(s)",
                "< SPARE_PATIENCE and not s.leaving",
            ),
        ),
    ),
    Mutant(
        "the-lead-goes-to-one-that-leaves",
        "a rotation of all hands the lead round and round",
        "not_handed_to_one_that_leaves",
        story("leaving", "the_lead_is_not_handed_to_one_that_leaves"),
        (
            Change(
                "decide/lifecycle/terminating.py",
                "if hurried or fleet is None or",
                "if hurried or fleet is not None or",
            ),
        ),
    ),
    Mutant(
        "nobody-looks-who-else-leaves",
        "two are told in the same moment, and one hands its lead to the other",
        "who_else_leaves",
        ("tests/decide/test_leaving.py",),
        (
            Change(
                "decide/lifecycle/terminating.py",
                "    if _has_just_heard(s) and not _in_a_hurry(s):\n",
                "    if _has_just_heard(s) and not s.leaving:\n",
            ),
        ),
        MANY,
    ),
    Mutant(
        "the-lead-is-not-handed-over",
        "the leader removes itself: an election, a second or two without writes",
        "whoever_ec2_takes",
        story("leaving", "whoever_ec2_takes_is_out_in_time"),
        (
            Change(
                "decide/lifecycle/terminating.py",
                "    if s.o.beside_the_leader:\n        return _hand_over(s, others)\n",
                "    if s.o.beside_the_leader and not s.leaving:\n        return _hand_over(s, others)\n",
            ),
        ),
    ),
    Mutant(
        "the-last-spot-voter-serves-to-the-end",
        "a spot fleet is taken at once: what was written since the last snapshot is lost",
        "nothing_is_lost",
        story("leaving", "of_a_fleet_that_is_taken_at_once_nothing_is_lost"),
        (
            Change(
                "decide/lifecycle/terminating.py",
                "s.time_left is not None and s.time_left <= LAST_SAVE",
                "s.time_left is not None and not s.leaving",
            ),
        ),
    ),
    Mutant(
        "stopped-is-taken",
        "an instance that EC2 stops for the night takes its member out (and its objection)",
        "stays_a_member",
        RULES,
        (
            Change(
                "decide/situation.py",
                "return self.let_go or (self.spot is not None and self.spot.takes_the_disk)",
                "return self.let_go or self.spot is not None",
            ),
            Change(
                "safety/checks.py",
                "return isinstance(o.spot, SpotNotice) and o.spot.action == SpotAction.TERMINATE",
                "return isinstance(o.spot, SpotNotice)",
            ),
        ),
    ),
    Mutant(
        "two-that-are-stopped-play-ball",
        "each gives the lead back to the other until both are stopped",
        "given_away_once",
        RULES,
        (
            Change(
                "decide/lifecycle/terminating.py",
                "    if lately is not None and s.o.now - lately < NOTICE:\n",
                "    if lately is not None and s.leaving:\n",
            ),
        ),
    ),
    Mutant(
        "a-learner-that-is-behind-has-arrived",
        "an instance refresh outruns the quorum: the next voter goes while the last newcomer has no data yet",
        "in_once_it_is_in_sync",
        RULES,
        (
            Change(
                "decide/lifecycle/terminating.py",
                "if entry.is_learner and not (_is_in_sync(s.o.local) and ",
                "if entry.is_learner and not (",
            ),
        ),
    ),
    Mutant(
        "a-learner-is-let-in-before-it-votes",
        "a refresh that terminates first ends the next voter while the newcomer has no vote yet",
        "the_voter_that_it_is_to_be",
        RULES,
        (
            Change(
                "decide/lifecycle/terminating.py",
                "(_is_in_sync(s.o.local) and _is_a_spare(s, membership))",
                "_is_in_sync(s.o.local)",
            ),
        ),
    ),
    Mutant(
        "a-spare-keeps-everybody-out",
        "a refresh that launches first never ends where an even number is wanted: each newcomer is abandoned",
        "took longer",
        story("leaving", "a_refresh_that_launches_first_gets_past_a_spare"),
        (Change("decide/lifecycle/terminating.py", "return before[0] if first else None", "return None"),),
    ),
    Mutant(
        "several-are-let-in-past-a-spare",
        "several groups let a newcomer in at once, and each ends a voter in exchange",
        "several_at_once",
        RULES,
        (
            Change(
                "decide/lifecycle/terminating.py",
                "first = waiting[:1] == [s.me.instance] and",
                "first = bool(waiting) or",
            ),
        ),
    ),
    Mutant(
        "a-slow-join-times-out",
        "a large database takes longer than the launching hook: every newcomer is terminated before it has it",
        "catches_up",
        RULES,
        (Change("decide/lifecycle/terminating.py", "if s.running and not hangs and arrive(s) is None", "if hangs"),),
    ),
    Mutant(
        "all-go-at-once",
        "two of three are told to go: what is acknowledged while the next two boot is on one disk",
        "== 2",
        story("leaving", "of_several_told_at_once_the_next_waits_for_another_voter"),
        (Change("decide/lifecycle/terminating.py", "< wanted - 1 and has_time", "< 0 and has_time"),),
    ),
    Mutant(
        "who-is-not-kept-waits",
        "two of three are terminated without a hook: the second waits as a voter, and takes the quorum along",
        "the third serves",
        story("leaving", "two_of_three_that_nothing_keeps_leave_a_quorum"),
        (Change("decide/lifecycle/terminating.py", "s.time_left is not None or _is_kept(s, since)", "True"),),
    ),
    Mutant(
        "a-lost-heartbeat-comes-first",
        "heartbeats get no reply for minutes: each is due again before the last log is rescued",
        "it took longer",
        story("heartbeats", "whose_heartbeats_fail_still_leaves_once_it_can"),
        (
            Change(
                "loop/rounds.py",
                "if isinstance(decision.action, HeartbeatHook) and result.outcome is not Outcome.DONE:",
                "if False:",
            ),
        ),
    ),
    Mutant(
        "a-refused-promotion-has-time",
        "EC2 takes the only voter while etcd refuses its spare the vote: nothing is saved",
        "rescued",
        story("leaving", "the_only_voter_is_saved_where_no_spare_takes_its_vote"),
        (
            Change(
                "decide/lifecycle/terminating.py", "_goes_to_zero(s) or _was_refused_for_long(s)", "_goes_to_zero(s)"
            ),
        ),
    ),
    Mutant(
        "the-only-voter-keeps-its-vote",
        "EC2 takes the only voter: it stops, and the cluster is restored on an instance that had all of it",
        "took longer",
        story("leaving", "the_only_voter_gives_its_vote_to_a_spare"),
        (
            Change(
                "decide/lifecycle/terminating.py",
                "None if _goes_to_zero(s) or _was_refused_for_long(s) else _spare_in_sync(s, membership)",
                "None",
            ),
        ),
    ),
    Mutant(
        "two-count-on-each-other",
        "both read a list of three, and each leaves two behind",
        "only_one_of_them_is_the_first",
        RULES,
        (
            Change(
                "decide/lifecycle/terminating.py",
                "len(others) - _count_going_first(s, entry, others) <",
                "len(others) <",
            ),
        ),
    ),
    Mutant(
        "a-lost-heartbeat-counts",
        "one throttled call, and a hook of 30 s runs out while the instance is needed",
        "not True",
        story("leaving", "a_heartbeat_that_got_lost_is_sent_again"),
        (
            Change(
                "model/memory.py",
                "return replace(_forget_an_unused_fleet(memory), heartbeat_tried_at=now)",
                "return replace(memory, heartbeat_at=now)",
            ),
        ),
    ),
    Mutant(
        "an-unused-entry-stays",
        "told to go before its etcd ever started: nobody joins for two minutes",
        "is_given_back_first",
        ("tests/decide/test_leaving.py",),
        (
            Change(
                "decide/lifecycle/terminating.py", "return _give_back_an_entry(s) or _complete(", "return _complete("
            ),
        ),
    ),
    Mutant(
        "a-warm-pool-joins",
        "what waits in a warm pool is stopped as a member, and counts against the quorum",
        "warm_pool",
        story("leaving", "what_waits_in_a_warm_pool_is_no_member_until_it_is_wanted"),
        (Change("decide/membership/joining.py", "    if s.pooled:\n", "    if s.leaving:\n"),),
    ),
    Mutant(
        "a-warm-pool-takes-voters",
        "a group that scales in stops its members in the pool, and the quorum with them",
        "took longer",
        story("leaving", "members_that_a_warm_pool_takes_back_leave_their_cluster_first"),
        (Change("model/observation.py", " or (self.pooled and not empty)", ""),),
    ),
    Mutant(
        "a-warm-pools-hook-is-not-completed",
        "Auto Scaling abandons every instance that was to wait in the pool",
        "took longer",
        story("leaving", "what_waits_in_a_warm_pool_is_no_member_until_it_is_wanted"),
        (
            Change(
                "decide/lifecycle/terminating.py",
                "if course_of(state) in IN_THE_POOL and awaits_a_hook(state) and not s.holds_data:",
                "if course_of(state) in IN_THE_POOL and awaits_a_hook(state) and s.holds_data:",
            ),
        ),
    ),
    Mutant(
        "the-lead-is-handed-to-oneself",
        "EC2 stops the leader, which was the best to lead, and writes wait for an election (and its objection)",
        "hands_over_the_lead",
        story("leaving", "whoever_ec2_stops_hands_over_the_lead_and_stays_a_member"),
        (
            Change(
                "decide/lifecycle/terminating.py",
                "others = [each for each in s.o.membership.voters if each != s.own_entry(s.o.membership)]",
                "others = [*s.o.membership.voters]",
            ),
            Change("safety/checks.py", "        and entry.name != o.me.instance\n        and", "        and"),
        ),
    ),
    Mutant(
        "the-only-voter-stops-too-soon",
        "it is replaced, and clients find nobody until the next one has restored its log (and its objection)",
        "StopEtcd",
        ("tests/decide/test_leaving.py",),
        (
            Change(
                "decide/lifecycle/terminating.py",
                "    if not s.let_go or not _goes_to_zero(s):\n",
                "    if not s.let_go:\n",
            ),
            Change(
                "safety/checks.py",
                "isinstance(o.fleet, Fleet) and {each.desired_capacity for each in o.fleet.own_groups} == {0}",
                "True",
            ),
        ),
    ),
    Mutant(
        "only-spot-instances-save-their-log",
        "a fleet is scaled to zero, and what was written since the last snapshot is never saved: nobody is let go",
        "everybody_is_let_go",
        story("going_to_zero", "everybody_is_let_go_and_nothing_is_lost"),
        (
            Change(
                "decide/lifecycle/terminating.py", "last = _goes_to_zero(s) or _ends_soon(s)", "last = _ends_soon(s)"
            ),
        ),
    ),
    Mutant(
        "a-removal-is-forgotten",
        "the last voter stops before a removed member has ended, and that one keeps its hook for hours",
        "removed_itself",
        story("going_to_zero", "who_has_removed_itself_needs_no_quorum_to_say_so_again"),
        (Change("decide/lifecycle/terminating.py", "identity.member_id not in s.memory.removed", "True"),),
    ),
)
