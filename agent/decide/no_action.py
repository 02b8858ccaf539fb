"""The fallback rules, at the end of the table. `do_nothing` always applies, so every observation gets a decision.

Most of this file words that decision's reason for the operator: which members are silent or stalled, and why a silent
one has not been removed. That text decides nothing. It describes what the rules in `agent.decide.membership` and
`agent.decide.volumes` wait for, and must be kept in step with them.
"""

from agent.decide.alerts.contradictions import INVALID_RECORD_ADVICE
from agent.decide.shared.invalid_objects import alert_if_invalid
from agent.decide.situation import Situation, do
from agent.model.bucket.member_instance import instance_of
from agent.model.decision.actions import Decision, NoAction, Wait
from agent.model.decision.reasons import Blocker
from agent.model.etcd.cluster import Member, Membership, quorum_of
from agent.model.host.disk import EtcdRunning
from agent.model.known import Unknown
from agent.model.units import counted


def keep_invalid_record_alert(s: Situation) -> Decision | None:
    """Keep alerting on an invalid generation record in the rounds between two reads of it.

    In a round that reads the record, a rule near the top of the table raises this alert and blocks the rules below it.
    The other rounds have only `head_unread`, the remembered reason why the last read failed. This rule is near the end
    of the table, so that repairs and snapshots go on in those rounds.
    """
    return alert_if_invalid(s.memory.bucket.head_unread, advice=INVALID_RECORD_ADVICE)


def do_nothing(s: Situation) -> Decision:
    """Do nothing: no action is needed, or too little is known to act."""
    if not isinstance(s.process, EtcdRunning) or isinstance(s.observed.membership, Unknown):
        return Decision(Wait(Blocker.UNKNOWN_FACT), "too little is known to act: etcd is down, or no quorum answers")

    # After a change of the peer URL, etcd listens at the old one until it restarts. `peer_urls` are those that etcd was
    # started with. If they are unknown, the tuple is empty, and no restart is suggested.
    listens_at = s.process.peer_urls or (s.me.peer_url,)
    restart_note = "" if s.me.peer_url in listens_at else f"; etcd needs a restart: it still listens at {listens_at[0]}"
    return do(NoAction(), _members_state(s, s.observed.membership) + restart_note)


def _members_state(s: Situation, membership: Membership) -> str:
    """Describe each silent or stalled member, and say how many voters answer.

    A follower's agent does not ask the members in every round. If none was asked, `answers` is empty, and no member
    counts as silent. Stalled members come from the memory, because a stall shows only over several rounds.
    """
    stalled = s.memory.health.stalled_since(s.observed.now)
    silent = [member for member in membership.members if isinstance(s.observed.answers.of.get(member.id), Unknown)]
    descriptions = {member: _silence(s, member) for member in silent}
    descriptions |= {
        member: f"{member} is stalled: it runs, but applies nothing"
        for member in membership.members
        if member.id in stalled
    }

    voters = len(membership.voters)
    if not descriptions:
        return f"a quorum answers ({quorum_of(voters)} of {counted(voters, 'voter')} needed)"

    answering = sum(s.observed.answers.answered(voter.id) for voter in membership.voters)
    count = f"{answering} of {counted(voters, 'voter answers', 'voters answer')} ({quorum_of(voters)} needed)"
    return "; ".join([*descriptions.values(), count])


def _silence(s: Situation, member: Member) -> str:
    """Describe a silent member. This does not say since when, because a follower's agent notices a silence late."""
    return f"{member} is silent, and stays {_why_it_stays(s, member)}"


def _why_it_stays(s: Situation, member: Member) -> str:
    """Return what this silent member's removal waits for, as the end of the sentence "It stays …"."""
    if member.is_unmanaged:
        return "until an operator removes it: it has no agent"
    if member.is_learner:
        return "until this learner has made no progress for timing.join_timeout, or its instance is terminated"

    # A member on a kept volume is removed only after that volume is retired. `volume` is its entry in the ledger. The
    # three answers are the steps before the retirement: this agent has read the volume's generation, the instance has
    # ended, and no other instance has taken the volume over in time.
    volume = s.volume_of(member)
    if volume is not None:
        where = f"{volume.volume} in {volume.zone}, last used by {volume.instance}"
        if s.record is None or s.record.generation < volume.generation:
            return f"until the record of generation {volume.generation} is read, as it has a kept volume ({where})"
        if volume.instance not in s.memory.ec2.ended_since:
            return f"until its instance is terminated and its volume is retired ({where})"
        return f"while its volume may move to another instance, for up to timing.volume_wait ({where})"

    # Any other voter stays until its instance has ended. Add the instance's state from EC2's last answer, unless that
    # is from before the member fell silent: an old "running" would mislead.
    name = instance_of(member, s.record, s.memory.bucket.formed)
    listing = s.memory.ec2.known_fleet
    read_at = s.memory.ec2.last_described_at(name)
    until = "until its instance is terminated"
    if listing is None or read_at is None or read_at < s.memory.cluster.silent_since.get(member.id, read_at):
        return until

    instance = listing.find(name)
    if instance is None:
        return f"{until} (EC2 does not list it, which is no proof yet)"
    if instance.live:  # it can come back with its disk; that includes a stopped instance
        return f"{until} (EC2 says {instance.state}, so it may return with its data)"

    return f"until the leader's agent can remove it safely (EC2 says {instance.state})"
