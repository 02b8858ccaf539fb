"""How clients find the cluster: DNS records, target groups and draining."""

from tools.mutants.mutant import MANY, Mutant, always, never, replaces, sets

MUTANTS = (
    Mutant(
        "a-dead-voter-stays-in-dns",
        "A dead voter stays in DNS.",
        "test_a_stopped_voter_leaves_the_records_until_it_returns",
        always("dns._serves", "is_in_dns"),
        always("dns._serves", "SILENT_FOR"),
    ),
    Mutant(
        "names-come-back",
        "A dead voter returns to DNS for ten seconds whenever the leader changes or an agent restarts.",
        "test_a_restarted_agent_does_not_publish_a_silent_member_again",
        always("dns._serves", "is_in_dns"),
    ),
    Mutant(
        "learners-are-named",
        "DNS sends clients to a learner, which serves no reads.",
        "test_a_learner_is_not_published",
        replaces("dns._endpoints", "remaining_voters(...)", "membership.members"),
        sets("check_publish_records", "every_address_belongs_to_a_voter", "True"),
    ),
    Mutant(
        "every-agent-writes-dns",
        "All agents write the records, each from its own view, so the records keep changing.",
        "tests/decide/clients/test_dns.py",
        always("publish_dns_records", "local_is_leader"),
    ),
    Mutant(
        "a-target-for-ever",
        "A terminating member is never deregistered, and gets clients after it has removed itself.",
        "test_a_terminating_voter_deregisters_before_it_leaves",
        always("_why_deregister", "time_left"),
    ),
    Mutant(
        "a-standby-is-a-target",
        "A load balancer that checks only the port sends clients to a learner, which serves no reads.",
        "test_a_standby_is_no_target_until_it_takes_a_vote",
        never("_why_deregister", "is_standby"),
    ),
    Mutant(
        "the-last-target-is-deregistered",
        "All instances terminate at once and deregister, so clients find no target while all still serve.",
        "test_all_that_leave_at_once_stay_targets_until_others_serve",
        replaces("deregister", "_has_another_healthy_target(...)", "s.me.instance in group.registered"),
        sets("check_target_change", "another_target_is_healthy", "True"),
    ),
    Mutant(
        "spot-targets-are-deregistered-first",
        "AWS reclaims all instances at once, and clients find no target while the last voter still serves.",
        "test_spot_notices_for_all_at_once_leave_a_target_that_serves",
        never("_why_deregister", "time_left"),
        times=MANY,
    ),
    Mutant(
        "a-silent-member-is-a-target",
        "An instance is registered because the others answer, although its own etcd does not.",
        "tests/decide/clients/test_target_groups.py",
        replaces("register", "why_not_ready(...) is not None", "isinstance(s.observed.membership, Unknown)"),
    ),
    Mutant(
        "a-fenced-member-gets-clients",
        "A member of a replaced generation passes `/readyz` until its agent has stopped it.",
        "tests/decide/clients/test_readiness.py",
        never("why_to_avoid", "FENCED"),
    ),
    Mutant(
        "etcd-overrules-a-termination",
        "A terminating member passes `/readyz` because its etcd still serves, so no client moves before it leaves.",
        "tests/daemon/test_readiness_watch.py",
        never("why_to_avoid", "terminating_since"),
    ),
    Mutant(
        "a-termination-waits-for-a-balancer",
        "A deregistration that keeps failing delays the termination of an instance.",
        "tests/decide/clients/test_target_groups.py",
        always("target_groups.deregister", "may_try"),
    ),
    Mutant(
        "a-member-leaves-before-draining",
        "A member removes itself in the round that announces its termination, while clients still use it.",
        "tests/decide/lifecycle/test_drain.py",
        replaces("drain_clients", "not is_first_round and ...", "..."),
    ),
)
