"""Issues this instance's certificates for `tls.mode = "ca"`, and makes etcd trust the current CAs in any mode.

A CA is a certificate authority. In the mode `ca`, the agents keep their own numbered CAs in Parameter Store, and each
agent issues its instance's certificates from them. An operator can instead supply files, with *bundles* of trusted CAs.
During a change from one mode to another, `tls.also` names the second mode.
    Parameter Store   certificates on this disk           action
    unknown           any                                 none: unknown is not absent
    no CA             -                                   create one if no cluster was ever formed, or if the mode
                                                          changes and no member trusts one; else alert
    CAs               none, or for another instance,      issue
                      address, CA set or names
    CAs               a file is missing or damaged        issue
    CAs               two thirds of their lifetime over   issue
    CAs               the root volume is to be replaced   issue, to show that it works
    CAs               fresh                               none; restart an etcd that trusts other CAs

etcd reads its certificate for each handshake, but its trusted CAs only when it starts. So a change of
CAs needs a restart. Members restart one at a time, by member ID, the leader last. Each agent waits until:

- The members before it have reloaded. With the agents' CAs, their handshakes show that. With an operator's bundles,
  their agents are asked, because a handshake shows only the CAs' names.
- Every member has answered and had a leader for `HEALTHY_FOR` since this agent noticed the change, and none is about to
  stop.
- A handshake with the new files succeeds on every other member's peer port. A restart ends the old connections, and the
  quorum may have no others.
- The installed etcd is of the minor version that runs. Only an operator begins an upgrade, and its checks could keep
  the member down.

Two agents can disagree on the order only while the leadership moves. Two simultaneous restarts then cost a second
without a quorum, and no data.
"""

from collections.abc import Iterable
from datetime import timedelta

from agent.decide.alerts.settings import alert_if_settings_differ
from agent.decide.recovery.reports import file_report
from agent.decide.shared.fitness import PAUSE, UNLOCK, why_needed
from agent.decide.shared.root_keys import must_issue_before_replacement
from agent.decide.situation import Situation, do, wait
from agent.model.decision.actions import AlertOperator, CreateAuthority, Decision, IssueCertificates, ReloadEtcd
from agent.model.decision.advice import repair, run
from agent.model.decision.reasons import Blocker, Reason
from agent.model.decision.tasks import TaskRunning
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.etcd.versions import minor_of
from agent.model.host.certificates import ISSUE_RETRY_INTERVAL, Authorities, IssuedCertificates
from agent.model.host.tls import LocalTls, Port
from agent.model.known import NOT_ASKED, Unknown, known_or
from agent.model.memory.local_etcd import trusts_outdated_authorities
from agent.model.observation import Observation
from agent.model.units import all_of, timestamp

HEALTHY_FOR = timedelta(seconds=10)
"""How long every member must have answered before the next one restarts. It is above the 5 s for which etcd itself,
before a membership change, treats a newly connected peer as unavailable."""

# The alerts for a missing CA. During a change of mode, the cluster may never have had one, so the advice differs.
RESTORE_AUTHORITY = repair("restore the certificate authority in Parameter Store (tls.parameters)")
NO_AUTHORITY = AlertOperator.advising(
    Reason.NO_AUTHORITY,
    RESTORE_AUTHORITY,
    run(
        "etcd-asg-agent tls init",
        effect=(
            "it needs an operator's credentials, and an instance that has certificates from the old CA. Clients then "
            "cannot connect until you have restarted every etcd, and given them new files"
        ),
        only_if="it is gone for good",
        as_operator=True,
    ),
)
NO_AUTHORITY_IN_A_CHANGE = AlertOperator.advising(
    Reason.NO_AUTHORITY,
    RESTORE_AUTHORITY,
    run("etcd-asg-agent tls init --number 1", only_if="the cluster has never had one"),
)


# Issuing certificates


def issue_certificates(s: Situation) -> Decision | None:
    """Issue certificates when they are missing, due for renewal, or do not match this instance or the CAs."""
    # `authorities` are the CAs in Parameter Store, and `issued` the certificates on this disk. None: there are none.
    authorities = s.observed.authorities
    issued = s.observed.issued
    if not s.policy.issues_certificates or isinstance(issued, Unknown) or isinstance(authorities, Unknown):
        return None
    if authorities is None:
        return _without_an_authority(s, issued)

    why = _why_issue(s, authorities, issued)
    if why is None or _failed_recently(s, issued):
        return None
    return do(IssueCertificates(authorities), why)


def _without_an_authority(s: Situation, issued: IssuedCertificates | None) -> Decision | None:
    """Create the first CA, or alert, when Parameter Store has none.

    A missing CA means "not yet" only while no member uses one. Otherwise it was deleted, and no member would trust a
    new one.
    """
    # The CA of a cluster in another account or region is in the Parameter Store there.
    if isinstance(s.observed.head, Unknown) or s.observed.is_foreign:
        return None

    # 1. No cluster was ever formed.
    if s.observed.head is None and issued is None and not s.holds_data:
        return None if _failed_recently(s, issued) else do(CreateAuthority(), "a new cluster needs its first CA")

    # 2. This rule is near the top of the table, so its alert would block nearly all others. Give way to those that can
    #    still do their work without a CA.
    if issued is not None:
        return None  # the existing certificates still work: see `alert_on_missing_authority`
    if _terminates_without_data(s) or file_report(s) is not None:
        return None  # the hook can be completed, or this instance's report is due, and a recovery may wait for it

    # 3. A running cluster changes to the mode `ca`. Every other member must be known to trust no CA of the agents.
    #    In `trust`, an empty set is a member that trusts none, and None is a member of which that is not known.
    trust = _trust_of_members(s)
    a_member_trusts_one = any(trust)
    if s.policy.tls_also and not s.without_a_cluster and not a_member_trusts_one:
        has_asked_all = None not in trust
        if not has_asked_all or _failed_recently(s, issued):
            return None
        return do(CreateAuthority(), "the TLS mode changes, and no member trusts a CA of the cluster yet")

    # 4. The CA is gone. But if this instance's settings differ from the members', it may be looking in the wrong place.
    alert = NO_AUTHORITY_IN_A_CHANGE if s.policy.tls_also else NO_AUTHORITY
    return alert_if_settings_differ(s) or do(alert, "there is no certificate authority in Parameter Store")


def _trust_of_members(s: Situation) -> list[frozenset[int] | None]:
    """Return, for each other member, the numbers of the agents' CAs that it trusts, or None if that is unknown.

    If nothing was read, the result is `[None]`. An empty list would say that no member trusts a CA.
    """
    membership = s.observed.membership
    trusting = s.observed.trusting
    if isinstance(membership, Unknown) or isinstance(trusting, Unknown):
        return [None]
    others = _others(s, membership)
    return [known_or(trusting[member.id], None) if member.id in trusting else None for member in others]


def _terminates_without_data(s: Situation) -> bool:
    """Return whether this instance is terminating without data. It needs no certificates to complete its hook."""
    return s.terminating and not s.holds_data


def alert_on_missing_authority(s: Situation) -> Decision | None:
    """Alert when this instance's certificates are about to expire and there is no CA to renew them."""
    issued = s.observed.issued
    # Only None means that there is no CA. A failed read raises no alert.
    if not s.policy.issues_certificates or s.observed.authorities is not None:
        return None
    if not isinstance(issued, IssuedCertificates) or not issued.is_nearly_expired(s.observed.wall):
        return None
    why = f"this instance's certificates expire at {timestamp(issued.expires_at)}, and Parameter Store has no CA"
    return do(NO_AUTHORITY, why)


def alert_on_missing_authority_without_quorum(s: Situation) -> Decision | None:
    """Raise the alert of `alert_on_missing_authority` while no quorum answers.

    Expired certificates end the quorum. An earlier rule then decides each round, and that alert would never be reached.
    """
    return alert_on_missing_authority(s) if s.running and isinstance(s.observed.membership, Unknown) else None


def _why_issue(s: Situation, authorities: Authorities, issued: IssuedCertificates | None) -> str | None:
    """Return why this instance needs new certificates, or None if it does not."""
    if issued is None:
        return "this instance has no certificates"
    if (issued.instance, issued.address) != (s.me.instance, s.me.private_ip):
        return f"its certificates are for {issued.instance} at {issued.address}"

    # Parameter Store may give an outdated answer. Issuing from that would undo a step of a CA rotation. So these two
    # changes wait for a current answer. The other reasons do not wait.
    is_stale_read = authorities.are_older_than(issued.authorities)
    if issued.names != s.policy.certificate_names and not is_stale_read:
        return f"its certificates must carry these names: {', '.join(s.policy.certificate_names) or 'none'}"
    if issued.authorities != authorities and not is_stale_read:
        return f"the CAs have changed: now {authorities}"

    if unusable := _unusable_file(s):
        return unusable
    if issued.is_not_valid_yet(s.observed.wall):
        return f"its certificates are not valid yet: the clock said {timestamp(issued.issued_at)} when they were issued"
    if issued.is_due_for_renewal(s.observed.wall):
        return f"its certificates expire at {timestamp(issued.expires_at)}"
    if must_issue_before_replacement(s.observed, s.memory, s.policy):
        return "a new root volume will need new certificates, so this tests the CA first"

    return None


def _unusable_file(s: Situation) -> str:
    """Return why a file that the agent has written cannot be used, or "" if it is fine or was just issued."""
    # New certificates mend a file only in the mode `ca`. While `ca` is only `tls.also`, the file may be the operator's.
    # If new ones do not help, the pause keeps this rule from deciding every round.
    tried_at = s.memory.attempts.last_at(IssueCertificates)
    is_due = s.policy.tls_mode == "ca" and (tried_at is None or s.observed.now - tried_at >= ISSUE_RETRY_INTERVAL)
    if not is_due or not isinstance(s.observed.tls, LocalTls):
        return ""
    return s.observed.tls.files.unusable or s.observed.tls.files.misread


def _failed_recently(s: Situation, issued: IssuedCertificates | None) -> bool:
    """Return whether issuing, or creating a CA, failed recently. The pause lets other rules act between attempts."""
    failed_at = s.memory.attempts.failed_at(CreateAuthority | IssueCertificates)

    # An instance without any certificates cannot start etcd, so it tries again sooner.
    pause = s.policy.patient_interval if issued is None else ISSUE_RETRY_INTERVAL
    return failed_at is not None and s.observed.now - failed_at < pause


def await_certificates(s: Situation) -> Decision | None:
    """Wait to start etcd until this instance has certificates, without which it would exit at once.

    Old certificates are enough to start: a peer that rejects them does so whether or not etcd runs.
    """
    if not s.policy.issues_certificates or s.running or _terminates_without_data(s):
        return None
    if isinstance(s.observed.issued, IssuedCertificates):
        return _await_own_certificates(s, s.observed.issued)

    # There are no certificates, or they could not be read. If a read has failed, the wait says why.
    reads = (s.observed.issued, s.observed.authorities)
    trouble = next((read for read in reads if isinstance(read, Unknown)), None)
    why = "none were issued" if trouble is None or trouble == NOT_ASKED else str(trouble)
    if s.policy.tls_also:
        why += "; if the cluster has no CA yet, every other member must answer before one is created"
    return alert_if_settings_differ(s) or wait(Blocker.CERTIFICATES, f"this instance has no certificates yet: {why}")


def _await_own_certificates(s: Situation, issued: IssuedCertificates) -> Decision | None:
    """During a change of mode, wait instead of starting with another instance's certificates.

    A kept volume may bring certificates of a CA that was deleted long ago.
    """
    if not s.policy.tls_also or issued.instance == s.me.instance:
        return None
    why = f"the certificates on this disk are those of {issued.instance}"
    if s.observed.authorities is None:
        return do(NO_AUTHORITY, f"{why}, and Parameter Store has no CA")
    return wait(Blocker.CERTIFICATES, why)


# Restarting etcd so that it trusts the current CAs


def reload_authorities(s: Situation) -> Decision | None:
    """Restart the local etcd when it trusts outdated CAs and it is this member's turn.

    Until then the rule does not apply, so it blocks no later rule. The helpers below assert that `observed.tls` was
    read: `_could_reconnect` checks that first.
    """
    membership = s.observed.membership
    issued = s.observed.issued
    if not s.running or isinstance(membership, Unknown) or not trusts_outdated_authorities(s.observed):
        return None

    # The files must have the latest CAs, or another restart would follow.
    files_are_current = isinstance(issued, IssuedCertificates) and s.observed.authorities == issued.authorities
    if s.policy.issues_certificates and not files_are_current:
        return None

    # etcd must be sure to come back: as the same minor version, and with files that the other members accept.
    if other_minor_installed(s.observed) or not _could_reconnect(s, membership):
        return None

    # A terminating member is about to leave anyway, and a running task may need the local etcd.
    if s.terminating or isinstance(s.observed.work, TaskRunning):
        return None

    if isinstance(s.observed.local, Unknown) or s.observed.local.leader is None:
        return _reload_if_left_behind(s, membership)

    # One member at a time: a restart while another member is down could cost the quorum. So all members must have
    # answered for a while, all must be fit now (`PAUSE`), and those before this one must have had their restart.
    since = s.memory.cluster.all_answer_since
    if since is None or s.observed.now - since < HEALTHY_FOR or why_needed(s, None, PAUSE):
        return None
    if not all(_has_reloaded(s.observed, member) for member in _predecessors(s, membership)):
        return None

    return do(ReloadEtcd(), _why_reload(s.observed))


def _reload_if_left_behind(s: Situation, membership: Membership) -> Decision | None:
    """Restart a local etcd that rejects its own agent or its peers, once every other member has reloaded.

    That happens if the agent gets certificates of a new CA before this member's turn, or if etcd has started with a
    bundle that lacked a CA. The local etcd then never works, so the usual wait for every member would not end.
    """
    assert isinstance(s.observed.tls, LocalTls)
    # A handshake with the local etcd must be known to fail, and every other member must work (`UNLOCK`).
    rejects_its_agent = isinstance(s.observed.local, Unknown) and s.observed.tls.client_refusal is not None
    if not (rejects_its_agent or s.observed.tls.rejects_peers) or why_needed(s, s.own_entry(membership), UNLOCK):
        return None
    if not all(_has_reloaded(s.observed, member) for member in _others(s, membership)):
        return None
    return do(ReloadEtcd(), "etcd rejects certificates of a CA that every other member has loaded")


def _why_reload(observed: Observation) -> str:
    """Return the reason of a reload: either the operator's bundles have changed, or the agents' CAs."""
    assert isinstance(observed.local, MemberStatus)
    # `loaded` has the numbers of the agents' CAs that the local etcd trusts. If they are right, the bundles changed.
    trusted_by_member = known_or(observed.trusting, {})
    loaded = known_or(trusted_by_member.get(observed.local.member_id, NOT_ASKED), None)
    issued = observed.issued
    if loaded is None or not isinstance(issued, IssuedCertificates) or loaded == set(issued.authorities.trusted):
        return "the CAs in tls.ca or tls.peer_ca have changed since etcd started"
    return f"etcd trusts CA {_in_words(loaded)} and should trust {_in_words(issued.authorities.trusted)}"


def _in_words(ca_numbers: Iterable[int]) -> str:
    return all_of(map(str, sorted(ca_numbers))) or "none of this cluster's"


def _others(s: Situation, membership: Membership) -> list[Member]:
    """Return all members but the one on this disk, including learners."""
    return [member for member in membership.members if s.identity is None or member.id != s.identity.member_id]


def _could_reconnect(s: Situation, membership: Membership) -> bool:
    """Return whether this round has shown that the local etcd would start with its files, and reach every member."""
    if not isinstance(s.observed.tls, LocalTls) or isinstance(s.observed.peers_tls, Unknown):
        return False
    has_tried_all = all(member.id in s.observed.peers_tls for member in _others(s, membership))
    return has_tried_all and not why_restart_would_fail(s.observed)


def other_minor_installed(observed: Observation) -> str:
    """Return the installed etcd's version if the running etcd has another minor version, or else "".

    If the local etcd does not answer, all members that answer must run the installed minor version. An installed
    version that is unknown counts as another one.
    """
    running = observed.statuses if isinstance(observed.local, Unknown) else (observed.local,)
    installed = str(observed.etcd_version)
    return "" if all(minor_of(status.version) == minor_of(installed) for status in running) else installed


def why_restart_would_fail(observed: Observation) -> str:
    """Return what this round has found that would cut a restarted etcd off from its clients or members, or ""."""
    assert isinstance(observed.tls, LocalTls)
    files = observed.tls.files

    # A refusal by the running etcd does not count: outdated CAs cause that, and the restart is what ends it.
    local_refusals = (observed.tls.client_refusal, observed.tls.peer_refusal)
    own = (refusal.why for refusal in local_refusals if refusal is not None and not refusal.by_etcd)

    others = (
        f"on the peer port of member {member}, {peer.refusal}"
        for member, peer in known_or(observed.peers_tls, {}).items()
        if peer.refusal is not None
    )
    # The first finding is returned. `*Port` checks the certificates of both the client and the peer port.
    of_files = files.unusable or files.misread or files.why_invalid(observed.wall, *Port)
    return of_files or next(own, "") or next(others, "")


def _has_reloaded(observed: Observation, member: Member) -> bool:
    """Return whether another member is known to need no reload, so that it is not about to restart."""
    assert isinstance(observed.tls, LocalTls)

    # With the agents' CAs, its handshake shows which of them it trusts. An unknown answer counts as not reloaded.
    if isinstance(observed.issued, IssuedCertificates):
        trusted = known_or(observed.trusting, {}).get(member.id)
        if trusted != frozenset(observed.issued.authorities.trusted):
            return False

    # With the operator's bundles, only its agent knows. An unmanaged member has no agent that would restart it.
    uses_bundles = observed.tls.bundles_changed != NOT_ASKED  # it is read only if there are such bundles
    if not uses_bundles or member.is_unmanaged:
        return True
    peer = known_or(observed.peers_tls, {}).get(member.id)
    return peer is not None and peer.reload_due is False


def _predecessors(s: Situation, membership: Membership) -> list[Member]:
    """Return the members that restart before this one. The order is by member ID, with the leader last."""
    assert isinstance(s.observed.local, MemberStatus)
    own = s.observed.local.member_id
    leader = s.observed.local.leader
    own_rank = (own == leader, own)
    return [member for member in membership.members if (member.id == leader, member.id) < own_rank]
