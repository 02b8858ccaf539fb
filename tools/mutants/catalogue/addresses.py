"""Which address of an instance etcd uses, and changes of address or port."""

from tools.mutants.mutant import Mutant, always, never, replaces, returns, sets

MUTANTS = (
    Mutant(
        "data-changes-its-address-family",
        "A member with IPv6 peers restarts at an IPv4 address that they cannot reach.",
        "tests/model/test_addresses.py",
        always("addresses.wanted", "data_family is None"),
    ),
    Mutant(
        "a-setting-parts-an-agent-from-its-etcd",
        "After the address family is set, no restarted agent finds its running etcd.",
        "tests/model/test_addresses.py",
        never("addresses.wanted", "runs"),
    ),
    Mutant(
        "one-address-has-two-spellings",
        "A member that an operator added is not found in the member list, and joins a second time.",
        "tests/model/test_addresses.py",
        replaces("_Url.__new__", "canonical_url(...)", "..."),
    ),
    Mutant(
        "a-move-is-not-told-first",
        "A member starts at a new address before the member list has it, and is unreachable.",
        "test_a_member_that_moved_keeps_its_id_and_is_told_of_before_it_starts",
        returns("update_moved_peer_url", "None"),
    ),
    Mutant(
        "a-quorum-is-waited-for-until-it-is-told",
        "All instances but one change their address, and each waits for the others before it starts.",
        "test_when_all_but_one_moved_at_once_they_start_and_correct_the_list",
        replaces("_wait_for_quorum_after_move", "since is not None and ...", "since is None"),
    ),
    Mutant(
        "a-wrong-address-stays",
        "All instances but one change their address. The member list is never corrected, so no join works.",
        "test_when_all_but_one_moved_at_once_they_start_and_correct_the_list",
        replaces("correct_own_address", "own_url not in entry.peer_urls", "not entry.peer_urls"),
    ),
    Mutant(
        "a-new-port-is-told-of-too-early",
        "After etcd.peer_port changes, the member list names ports on which no etcd listens yet.",
        "test_a_new_port_is_told_of_when_etcd_restarts_and_not_when_its_agent_does",
        always("correct_own_address", "s.me.peer_url in ..."),
        sets("check_update_peer_url", "the_local_etcd_does_not_listen_elsewhere", "True"),
    ),
    Mutant(
        "a-new-port-is-a-move",
        "A fleet reboots with another etcd.peer_port, and each member looks for its peers at the old port.",
        "test_all_rebooted_with_a_new_port_find_each_other_at_the_old_one",
        sets("restart_in_place", "known_at", "None"),
    ),
    Mutant(
        "a-standby-votes-because-it-moved",
        "A learner's address is updated in the member list, which makes etcd turn it into a voter.",
        "test_a_standby_that_moves_gets_no_vote_by_it",
        replaces("announce_move", "is_learner", "not entry.started"),
        never("check_update_peer_url", "is_learner"),
    ),
)
