"""Healing, protection, draining, and the names under which clients find the cluster."""

from __future__ import annotations

from tests.mutants.mutant import MANY, Change, Mutant, story

WAYS = (
    Mutant(
        "a-full-disk-is-damaged-data",
        "a disk that is full, a port that is taken: each member in turn leaves the cluster (and its objection)",
        "changes_no_membership",
        story("healing", "what_any_etcd_would_meet_there_changes_no_membership"),
        (
            Change(
                "decide/membership/healing.py",
                "if not s.hears_of_its_end and (healed_lately(s) or what_keeps_etcd_down(s) is not None):",
                "if not s.hears_of_its_end and healed_lately(s):",
            ),
            Change("decide/membership/healing.py", "lives < CRASHES or isinstance(s.o.obstacle, Unknown)", "lives < 0"),
            Change(
                "decide/membership/healing.py", "lives = _down(s), s.memory.etcd_unexplained", "lives = _down(s), 99"
            ),
            Change(
                "safety/checks.py", "return mine and silent and isinstance(o.process", "return isinstance(o.process"
            ),
            Change("safety/checks.py", "lives >= 2 and (leaves or for_its_data)", "lives >= 2"),
            Change("safety/checks.py", "else memory.etcd_unexplained", "else memory.etcd_short_lives"),
        ),
    ),
    Mutant(
        "what-was-mended-is-given-no-try",
        "the disk has room again, and the member leaves the cluster before its etcd was started once more",
        "changes_no_membership",
        story("healing", "what_any_etcd_would_meet_there_changes_no_membership"),
        (
            Change(
                "model/memory.py",
                "    if isinstance(o.obstacle, StartFailure) or version != before.etcd_version:\n",
                "    if version != before.etcd_version:\n",
            ),
        ),
    ),
    Mutant(
        "healing-without-end",
        "an instance on which no member lives adds and removes members all day",
        "within_the_hour_is_a_humans",
        story("healing", "a_second_broken_member_within_the_hour_is_a_humans"),
        (
            Change(
                "decide/membership/healing.py",
                "    return any(abs(s.o.wall - at) < HEALED_LATELY for at in s.disk.broken_at)\n",
                "    return False\n",
            ),
        ),
    ),
    Mutant(
        "healing-costs-the-quorum",
        "one is away and another one damaged: it leaves, and nobody is left who could let it in (and its objection)",
        "nothing_is_removed_where",
        ("tests/decide/test_healing.py",),
        (
            Change(
                "decide/membership/healing.py",
                "return entry if quorum_survives_without(entry, membership, s.o.answers) else None",
                "return entry",
            ),
            Change("safety/checks.py", "    return 2 * len(speaking) > len(rest)\n", "    return True\n"),
        ),
    ),
    Mutant(
        "protection-is-never-released",
        "the group cannot scale in any more",
        "protected",
        story("protecting"),
        (
            Change(
                "decide/lifecycle/scale_in_protection.py",
                "if wanted is None or wanted == held or",
                "if wanted is None or held or wanted == held or",
            ),
        ),
    ),
    Mutant(
        "names-of-nobody",
        "a voter that is dead stays in DNS",
        "is_stopped_is_a_member_and_not_named",
        story("naming", "who_is_stopped_is_a_member_and_not_named"),
        (
            Change(
                "decide/clients/dns.py",
                "return is_named and silent_since is not None and s.o.now - silent_since < SILENT_FOR",
                "return silent_since is not None",
            ),
        ),
    ),
    Mutant(
        "names-come-back",
        "a voter that died is in DNS again for ten seconds whenever the lead changes or an agent restarts",
        "not_named_again",
        story("naming", "who_was_taken_out_is_not_named_again_by_an_agent_that_has_just_started"),
        (Change("decide/clients/dns.py", "return is_named and silent_since", "return silent_since"),),
    ),
    Mutant(
        "a-target-for-ever",
        "a balancer sends clients to a member that has just removed itself",
        "is_no_target_before",
        story("registering", "who_is_told_to_leave_is_no_target_before_its_member_is_gone"),
        (
            Change(
                "decide/clients/target_groups.py",
                '    return "this instance is leaving: clients go elsewhere before its member does"\n',
                "    return None\n",
            ),
        ),
    ),
    Mutant(
        "a-spare-is-a-target",
        "a balancer that asks the port alone sends clients to a learner, which serves no reads",
        "a_spare_is_no_target",
        story("registering", "a_spare_is_no_target_until_it_takes_a_vote"),
        (Change("decide/clients/target_groups.py", "    if is_spare(s.o, s.memory):\n", "    if False:\n"),),
    ),
    Mutant(
        "the-last-target-goes",
        "all are told to leave at once, and clients find nobody while all of them still serve (and its objection)",
        "was the last target",
        story("registering", "all_that_leave_at_once_stay_targets_until_others_serve"),
        (
            Change(
                "decide/clients/target_groups.py",
                "for each in groups if _is_one_of_several(s, each))",
                "for each in groups if s.me.instance in each.registered)",
            ),
            Change("safety/checks.py", "        another_target_is_healthy=bool(others),\n", ""),
        ),
    ),
    Mutant(
        "spot-targets-go-first",
        "EC2 takes back all instances at once, and clients find nobody while the last voter still serves",
        "notices_for_all_at_once",
        story("registering", "spot_notices_for_all_at_once_leave_a_target_that_serves"),
        (Change("decide/clients/target_groups.py", "    if s.time_left is not None:\n", "    if False:\n"),),
        MANY,
    ),
    Mutant(
        "the-way-out-waits-for-a-balancer",
        "a balancer that takes nobody out keeps an instance from leaving",
        "the_way_out_does_not_wait",
        ("tests/decide/test_registering.py",),
        (
            Change(
                "decide/clients/target_groups.py",
                "    return tried_at is None or s.o.now - tried_at >= TRY_AGAIN\n",
                "    return True\n",
            ),
        ),
    ),
    Mutant(
        "the-member-goes-before-its-clients",
        "a load balancer sends clients to a member that has just removed itself",
        "only_tells_of_it",
        ("tests/decide/test_draining.py",),
        (
            Change(
                "decide/lifecycle/draining.py",
                "if told_for and told_for >= s.policy.drain:",
                "if told_for >= s.policy.drain:",
            ),
        ),
    ),
    Mutant(
        "a-broken-member-is-set-aside-like-any-other",
        "what keeps breaking is never recognized: an instance on which no member lives joins again and again",
        "within_the_hour_is_a_humans",
        story("healing", "a_second_broken_member_within_the_hour_is_a_humans"),
        (Change("decide/membership/fencing.py", "{BROKEN if ailing else 'fenced'}", "fenced"),),
    ),
    Mutant(
        "let-go-by-a-strangers-list",
        "another cluster answers at our members' addresses, and our last data is ended for it (and its objection)",
        "takes_no_fence",
        ("tests/decide/test_healing.py",),
        (
            Change(
                "decide/membership/healing.py",
                "not _is_ours(s, membership) or s.own_entry(membership) is not None:",
                "s.own_entry(membership) is not None:",
            ),
            Change(
                "safety/checks.py",
                "known = identity.member_id is not None and identity.cluster_id == o.membership.cluster_id",
                "known = identity.member_id is not None",
            ),
        ),
    ),
    Mutant(
        "a-disk-that-others-need-is-given-up",
        "Auto Scaling ends an instance, and with it data that the others lack a quorum for (and its objection)",
        "may need its disk",
        story("seldom_met", "a_disk_that_fails_is_kept_while_the_others_may_need_it"),
        (
            Change(
                "decide/membership/healing.py",
                "if why is None or s.leaving or _superfluous_entry(s) is None:",
                "if why is None or s.leaving:",
            ),
            Change(
                "safety/checks.py",
                "a_quorum_of_the_others_answers=entry is not None\n"
                "        and isinstance(o.membership, Membership)\n"
                "        and identity is not None\n"
                "        and identity.cluster_id == o.membership.cluster_id\n"
                "        and _remains(entry, o.membership, o),\n",
                "a_quorum_of_the_others_answers=True,\n",
            ),
        ),
    ),
    Mutant(
        "learners-are-named",
        "DNS sends clients to a member that serves no reads (and its objection)",
        "a_learner_serves_nobody",
        ("tests/decide/test_naming.py::test_a_learner_serves_nobody",),
        (
            Change(
                "decide/clients/dns.py",
                "voters = membership.voters if fleet is None else staying(membership, fleet)",
                "voters = membership.voters if fleet is None else membership.members",
            ),
            Change(
                "safety/checks.py",
                'every_address_is_a_voters=all(f"//{in_url(each)}:" in urls for each in addresses),',
                "every_address_is_a_voters=True,",
            ),
        ),
    ),
    Mutant(
        "a-full-disk-is-nobodys-business",
        "a member is down until somebody happens to look at its disk",
        "changes_no_membership",
        story("healing", "what_any_etcd_would_meet_there_changes_no_membership"),
        (
            Change(
                "decide/membership/healing.py",
                "    if obstacle is None or _down(s) is None:\n",
                "    if obstacle is None or obstacle.kind is StartFailureKind.FULL or _down(s) is None:\n",
            ),
        ),
    ),
    Mutant(
        "who-only-knows-a-quorum-is-a-target",
        "the others answer, and our own etcd does not: clients are sent to it all the same",
        "does_not_serve",
        ("tests/decide/test_registering.py",),
        (
            Change(
                "decide/clients/target_groups.py",
                "if groups is None or unready(s.o, s.memory, s.policy) is not None:",
                "if groups is None or isinstance(s.o.membership, Unknown):",
            ),
        ),
    ),
    Mutant(
        "everybody-keeps-the-names",
        "three agents write the same records, each by what it has seen itself, and clients find now these, now those",
        "nobody_else_writes",
        ("tests/decide/test_naming.py",),
        (Change("decide/clients/dns.py", " if s.o.beside_the_leader else _stand_in(s)", ""),),
    ),
)
