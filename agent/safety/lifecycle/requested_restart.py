"""The safety check for stopping etcd because an operator has asked for a restart."""

from agent.model.etcd.cluster import Member
from agent.model.known import NOT_ASKED
from agent.model.observation import Observation
from agent.safety.shared import seen
from agent.safety.shared.members import others_commit
from agent.safety.truth import Truth, exists, failing, given


def check_stop_for_restart(observed: Observation) -> tuple[str, ...]:
    """Require that the others keep a quorum and a leader, and that this member can return."""

    def accepts_a_connection(member: Member) -> Truth:
        """Return whether the restarted etcd could connect to this member over TLS, or does not need to."""
        # `peers_tls` says for each other member whether a new connection from the local etcd would be refused.
        probed = given(observed.peers_tls, lambda peers: member.id in peers and peers[member.id].refusal is None)
        return probed | member.is_learner | seen.is_on_this_disk(member.id, observed)

    keep_a_quorum = given(
        observed.local, lambda local: others_commit(observed, lambda member: member == local.member_id)
    )
    runs_on_this_disk = given(observed.local, lambda local: seen.is_on_this_disk(local.member_id, observed))
    uses_no_tls = observed.tls == NOT_ASKED  # with TLS, every round reads it
    return failing(
        an_operator_has_named_this_process=seen.restart_is_requested(observed),
        the_other_voters_commit_without_it=keep_a_quorum,
        another_member_leads=given(observed.local, lambda local: local.leader not in (None, local.member_id)),
        this_disk_has_its_data=seen.has_data(observed) & runs_on_this_disk,
        etcd_accepts_its_settings=~exists(observed.obstacle),  # nothing is known to prevent the next start
        every_other_voter_accepts_a_new_connection=uses_no_tls | seen.every_member(observed, accepts_a_connection),
    )
