"""Finds the problems with TLS: connections that fail, certificates that expire soon, and restarts that are due.

Each agent examines its own instance, and shares a `TlsView`. A text in that view is empty if nothing is wrong.
The advice depends on two things:

- Who renews a certificate. With `tls.mode = "ca"` the agent does, from the cluster's own CA. With "files", the
  operator installs the certificates and the bundles of CAs.
- etcd uses a new certificate without a restart, but reads the CAs only at its start. After a change of the CAs, its
  restart is due (`reload_due`). Until then it rejects the certificates of a new CA (`rejects_valid`).
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from agent.model.commands import PROGRAM
from agent.model.decision.advice import Step, repair, run, wait
from agent.model.units import duration, timestamp
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.steps import AGENTS, AS_OPERATOR
from agent.summary.values import Problem, Summary
from agent.summary.views import Expiry, TlsView
from agent.summary.wording import listed

RELOADS_WITHIN = timedelta(hours=1)
"""The time that the agents get to restart every etcd for changed CAs, as in the alert EtcdReloadWaits."""

# The advice.
RESTART_NONE = "Until then restart no etcd: it could not reconnect."
KEEP_EVERY_CA = "Keep every CA that is in use in the bundles, and use valid certificates."
FINISH_UPGRADE = "Finish that change of version (`etcd-asg-agent upgrade plan`), or install the version that runs."
REPLACE_AUTHORITY = run(
    "etcd-asg-agent tls init",
    effect=f"it replaces the expired CA, and names the next steps; {AS_OPERATOR}",
    as_operator=True,
)
ROTATE_AUTHORITY = run("etcd-asg-agent tls rotate", effect=AS_OPERATOR, as_operator=True)
RENEWED_BY_AGENT = "The agent renews it once it can read Parameter Store"
INSTALL_RENEWED = "Install valid certificates; they need no restart."
INSTALL_FOR_AGENT = "Install a readable tls.ca, and a tls.cert that it signs, with the uses serverAuth and clientAuth."
PUT_OLD_ONES_BACK = (
    "etcd has not loaded the certificates' CA. Put the old certificates back until the agents have restarted "
    "every etcd. Without valid old ones, stop etcd on all members: the agents start it, after a short outage."
)
RESTART_FOR_NEW_CA = (
    "etcd has not loaded the cluster's new CA. Run `systemctl stop etcd` on each of these instances, without waiting "
    "in between: the agents start it again. If they are a majority, that is a short outage."
)


@dataclass(frozen=True, slots=True)
class _Affected:
    """The instances that report one kind of fault."""

    names: list[str]
    why: str  # the first one's text. It names that instance if the others' texts differ

    @property
    def listed(self) -> str:
        return listed(self.names)


def failing_connections(evidence: Evidence) -> Iterator[Problem]:
    """Yield a problem for each kind of handshake that fails. Connections that are already open may hide that."""
    # `client_fault` says why a new connection to the client port fails. It has three kinds of cause: the agent's own
    # certificate (the last case below), a handshake without an answer (`new_clients.py`), and all others (this case).
    if clients := _affected(evidence, lambda tls: "" if tls.is_agents_fault or tls.is_unanswered else tls.client_fault):
        what = f"new clients cannot connect to {clients.listed}"
        problem = Kind.CLIENT_TLS_FAILS.problem(what, clients.why, instances=clients.names)
        yield problem.advising(_repair(evidence, clients.names))

    if peers := _affected(evidence, lambda tls: tls.peer_fault):
        what = f"members cannot reconnect to {peers.listed}"
        problem = Kind.PEER_TLS_FAILS.problem(what, peers.why, instances=peers.names)
        yield problem.advising(_repair(evidence, peers.names))

    if agents := _affected(evidence, lambda tls: tls.client_fault if tls.is_agents_fault else ""):
        what = f"on {agents.listed}, the agent cannot connect to its etcd"
        # If etcd rejects a certificate that is valid by the files, it still trusts the CAs that it started with.
        has_outdated_cas = evidence.tls[agents.names[0]].rejects_valid
        todo = _load_cas(evidence) if has_outdated_cas else f"{_renew(evidence, INSTALL_FOR_AGENT)} {RESTART_NONE}"
        problem = Kind.AGENT_TLS_FAILS.problem(what, agents.why, instances=agents.names)
        yield problem.advising(repair(todo, *agents.names))


def tls_warnings(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield what will break connections unless an operator acts: an unusable file, and the first expiries."""
    if unusable := _affected(evidence, lambda tls: tls.unusable or tls.misread):
        what = f"a TLS file on {unusable.listed} is unusable"
        problem = Kind.TLS_FILE_UNUSABLE.problem(what, unusable.why, instances=unusable.names, degrades=False)
        yield problem.advising(repair("repair the file before etcd restarts", *unusable.names))

    # An instance whose handshakes already fail has that problem instead of a warning.
    working = {name: tls for name, tls in evidence.tls.items() if not tls.client_fault and not tls.peer_fault}

    # The view has an expiry only if it is near, so each one deserves a warning. Only the earliest is stated. A
    # certificate that expires together with its CA is left to the CA's warning, because no renewal would help.
    renewable = {name: tls.certificate for name, tls in working.items() if _shared_expiry(evidence, tls) is None}
    if first := _first_expiry(renewable, summary.at):
        name, what = first
        yield Kind.CERTIFICATE_DUE.problem(what, degrades=False).advising(repair(_renew(evidence), name))

    rotate = ROTATE_AUTHORITY if evidence.policy.tls_mode == "ca" else repair("replace it in the bundle")
    if first := _first_expiry({name: tls.authority for name, tls in working.items()}, summary.at):
        _, what = first
        yield Kind.AUTHORITY_DUE.problem(what, degrades=False).advising(rotate)


def _first_expiry(by_instance: Mapping[str, Expiry | None], now: datetime) -> tuple[str, str] | None:
    """Return the instance with the earliest of these expiries, and that expiry in words. None: there is none."""
    due = [(expiry.at, name, expiry.name) for name, expiry in by_instance.items() if expiry is not None]
    if not due:
        return None
    at, name, certificate = min(due)
    when = f"expires in {duration(at - now)}, at" if at > now else "expired at"
    return name, f"on {name}, {certificate} {when} {timestamp(at, now)}"


def due_restarts(evidence: Evidence) -> Iterator[Problem]:
    """Yield the instances whose etcd must restart to load changed CAs, and what keeps the agents from doing that."""
    # An etcd that already rejects the new certificates is a failing connection, which has its own advice.
    due = [name for name, tls in evidence.tls.items() if tls.reload_due and not tls.rejects_valid]
    if not due:
        return

    # The agents restart etcd by themselves, unless it could not reconnect, or would start as another minor version.
    what = f"etcd must restart on {listed(due)} to load the changed CAs"
    if blocked := _affected(evidence, lambda tls: tls.reload_obstacle):
        detail = f"it could not reconnect from {blocked.names[0]}: {blocked.why}"
        step = repair(f"{KEEP_EVERY_CA} {RESTART_NONE}", *due)
    elif upgrading := _affected(evidence, lambda tls: tls.reload_changes_to):
        detail = f"it would start as another version on {', '.join(upgrading.names)}: {upgrading.why}"
        step = repair(FINISH_UPGRADE, *due)
    else:
        detail = "new certificates wait for that"
        step = replace(wait(AGENTS, "restart one etcd at a time", RELOADS_WITHIN), instances=tuple(due))

    yield Kind.RELOAD_WAITS.problem(what, detail, instances=due, degrades=False).advising(step)


def of_rotation(evidence: Evidence) -> Iterator[Problem]:
    """Yield a rotation of the cluster's CA that has begun, with its next step.

    It goes by the agents' certificates, and so needs no read of Parameter Store. They follow a step within minutes.
    Until they do, the advice is that of the step before, and `tls rotate` refuses because the members are not ready.
    """
    known = (tls for tls in evidence.tls.values() if tls.trusted)
    furthest = max(known, key=lambda tls: (tls.issuer, tls.trusted[0], tls.trusted[-1]), default=None)
    if furthest is None or len(furthest.trusted) == 1:
        return

    old, new = furthest.trusted[0], furthest.trusted[-1]
    if furthest.issuer != new:
        state = f"CA {new} is trusted, and CA {furthest.issuer} still issues"
        prepare = repair("give each undeclared client both CAs", by_hand=(PROGRAM, "tls", "bundle"))
        is_prepared, effect = "all clients have them", f"CA {new} then issues"
    else:
        state = f"CA {new} issues, and CA {old} is still trusted"
        issue = (PROGRAM, "tls", "issue", "--client", "NAME", "--out", "DIR")
        prepare = repair(f"give each undeclared client a certificate of CA {new}", by_hand=issue)
        is_prepared, effect = "all clients have had one for two days", f"certificates of CA {old} are then refused"

    effect = f"{effect}; {AS_OPERATOR}"
    rotate = run((PROGRAM, "tls", "rotate"), effect=effect, only_if=is_prepared, as_operator=True)
    yield Kind.ROTATION.problem(f"a CA rotation is under way: {state}", degrades=False).advising(prepare, rotate)


def _affected(evidence: Evidence, text: Callable[[TlsView], str]) -> _Affected | None:
    """Return the instances for which `text` is not empty, or None if there is none."""
    texts = {name: text(tls) for name, tls in evidence.tls.items() if text(tls)}
    if not texts:
        return None
    first = min(texts)
    are_alike = len({*texts.values()}) == 1
    return _Affected(list(texts), texts[first] + ("" if are_alike else f" (on {first})"))


def _renew(evidence: Evidence, for_mode_files: str = INSTALL_RENEWED) -> str:
    """Return the advice for renewing a certificate. In the mode `ca` the agent renews it, and else the operator."""
    if evidence.policy.tls_mode == "ca":
        return f"{RENEWED_BY_AGENT}: run `etcd-asg-agent doctor` there."
    return for_mode_files


def _load_cas(evidence: Evidence) -> str:
    """Return the advice for an etcd that rejects valid certificates, because it trusts only the CAs of its start."""
    # In the mode `ca` this follows `tls init`. The old CA is gone then, and the agents would replace old certificates.
    return RESTART_FOR_NEW_CA if evidence.policy.tls_mode == "ca" else PUT_OLD_ONES_BACK


def _shared_expiry(evidence: Evidence, view: TlsView) -> datetime | None:
    """Return the certificate's expiry if the cluster's CA expires at the same time, or None. No renewal helps then."""
    if evidence.policy.tls_mode != "ca" or view.certificate is None or view.authority is None:
        return None
    return view.authority.at if view.authority.at == view.certificate.at else None


def _repair(evidence: Evidence, instances: list[str]) -> Step:
    """Return the step for failing handshakes on these instances. The state of the first instance chooses it.

    The causes are tried in this order: the cluster's CA has expired; an operator's file is unusable; etcd has outdated
    CAs, and rejects valid certificates; the bundles have changed since etcd started; or else the certificate needs a
    renewal.
    """
    view = evidence.tls[instances[0]]
    if (end := _shared_expiry(evidence, view)) is not None and end <= evidence.now:
        return REPLACE_AUTHORITY

    if (fault := view.unusable or view.misread) and evidence.policy.tls_mode != "ca":
        return repair(f"Repair the file: {fault}. {RESTART_NONE}", *instances)

    fix = KEEP_EVERY_CA if view.reload_due else _renew(evidence)
    return repair(_load_cas(evidence) if view.rejects_valid else f"{fix} {RESTART_NONE}", *instances)
