"""The safety check for stopping etcd because an operator has asked for a restart."""

from __future__ import annotations

from agent.model.etcd.cluster import Member
from agent.model.known import NOT_ASKED
from agent.model.observation import Observation
from agent.safety.shared import seen
from agent.safety.shared.members import others_commit
from agent.safety.truth import Truth, exists, failing, given


def check_stop_for_restart(observed: Observation) -> tuple[str, ...]:
    """Require that the others keep a quorum and a leader, and that this member can return."""

    def accepts(member: Member) -> Truth:
        probed = given(observed.peers_tls, lambda peers: member.id in peers and peers[member.id].refusal is None)
        return probed | member.is_learner | seen.is_on_this_disk(member.id, observed)

    keep_a_quorum = given(
        observed.local, lambda local: others_commit(observed, lambda member: member == local.member_id)
    )
    return failing(
        an_operator_has_named_this_process=seen.restart_is_requested(observed),
        the_other_voters_commit_without_it=keep_a_quorum,
        another_member_leads=given(observed.local, lambda local: local.leader not in (None, local.member_id)),
        this_disk_has_its_data=seen.has_data(observed)
        & given(observed.local, lambda it: seen.is_on_this_disk(it.member_id, observed)),
        etcd_accepts_its_settings=~exists(observed.obstacle),
        every_other_voter_accepts_a_new_connection=(observed.tls == NOT_ASKED) | seen.every_member(observed, accepts),
    )
