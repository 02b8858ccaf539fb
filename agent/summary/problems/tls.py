"""Finds the problems with TLS: connections that fail, certificates that expire soon, and restarts that are due."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import datetime, timedelta

from agent.model.decision.advice import Step, repair, run, wait
from agent.model.units import duration, timestamp
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.steps import AGENTS, AS_OPERATOR
from agent.summary.values import Problem, Summary
from agent.summary.views import TlsView

RELOADS_WITHIN = timedelta(hours=1)
"""As in the alert EtcdReloadWaits."""

RESTART_NONE = "Until then restart no etcd: it could not reconnect."
TRUST_ALL = "Keep every CA that is in use in the bundles, and use valid certificates."
FINISH_UPGRADE = "Finish that change of version (`etcd-asg-agent upgrade plan`), or install the version that runs."
REPLACE_AUTHORITY = f"it replaces the expired CA, and names the next steps; {AS_OPERATOR}"
FIT_FOR_AGENT = "Install a readable tls.ca, and a tls.cert that it signs, with the uses serverAuth and clientAuth."
TOO_EARLY = (
    "etcd has not loaded the certificates' CA. Put the old certificates back until the agents have restarted "
    "every etcd. Without valid old ones, stop etcd on all members: the agents start it, after a short outage."
)


def failing_connections(evidence: Evidence) -> Iterator[Problem]:
    """Yield the instances on which a handshake fails. Connections that exist may hide that."""
    for names, why in _found(
        evidence, lambda each: "" if each.is_agents_fault or each.is_unanswered else each.client_fault
    ):
        what = f"new clients cannot connect to {', '.join(names)}: {why}"
        yield Kind.CLIENT_TLS_FAILS.problem(what).advising(_repair(evidence, names))
    for names, why in _found(evidence, lambda each: each.peer_fault):
        what = f"members cannot reconnect to {', '.join(names)}: {why}"
        yield Kind.PEER_TLS_FAILS.problem(what).advising(_repair(evidence, names))
    for names, why in _found(evidence, lambda each: each.client_fault if each.is_agents_fault else ""):
        what = f"on {', '.join(names)}, the agent cannot connect to its etcd: {why}"
        todo = (
            TOO_EARLY if evidence.tls[names[0]].rejects_valid else f"{_renew(evidence, FIT_FOR_AGENT)} {RESTART_NONE}"
        )
        yield Kind.AGENT_TLS_FAILS.problem(what).advising(repair(todo, *names))


def tls_warnings(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield what will break connections unless an operator acts."""
    for names, why in _found(evidence, lambda each: each.unusable):
        what = f"on {', '.join(names)}, {why}"
        unusable = Kind.TLS_FILE_UNUSABLE.problem(what, degrades=False)
        yield unusable.advising(repair("repair the file before etcd restarts", *names))

    rotate = repair("replace it in the bundle")
    if evidence.policy.tls_mode == "ca":
        rotate = run("etcd-asg-agent tls rotate", effect=AS_OPERATOR)

    renewable = {
        name: each.certificate for name, each in evidence.tls.items() if _shared_expiry(evidence, each) is None
    }
    kinds = (
        (renewable, None, Kind.CERTIFICATE_DUE),
        ({name: each.authority for name, each in evidence.tls.items()}, rotate, Kind.AUTHORITY_DUE),
    )
    failing = {name for name, each in evidence.tls.items() if each.client_fault or each.peer_fault}
    for found, step, kind in kinds:
        due = [(each.at, name, each.name) for name, each in found.items() if each is not None and name not in failing]
        if due:
            at, name, what = min(due)
            when = f"expires in {duration(at - summary.at)}, at" if at > summary.at else "expired at"
            expires = kind.problem(f"on {name}, {what} {when} {timestamp(at, summary.at)}", degrades=False)
            yield expires.advising(step or repair(_renew(evidence), name))


def due_restarts(evidence: Evidence) -> Iterator[Problem]:
    due = [name for name, each in evidence.tls.items() if each.reload_due and not each.rejects_valid]
    if not due:
        return

    what = f"etcd must restart on {', '.join(due)} to load the changed CAs"
    but = ", before new certificates are installed"
    todo = ""
    for names, version in _found(evidence, lambda each: each.reload_changes_to):
        but = f", but would start as another version on {', '.join(names)}: {version}"
        todo = FINISH_UPGRADE

    for names, why in _found(evidence, lambda each: each.reload_obstacle):
        but = f", but could not reconnect from {names[0]}: {why}"
        todo = f"{TRUST_ALL} {RESTART_NONE}"

    restarts = replace(wait(AGENTS, "restart one etcd at a time", RELOADS_WITHIN), instances=tuple(due))
    step = repair(todo, *due) if todo else restarts
    yield Kind.RELOAD_WAITS.problem(what + but, degrades=False).advising(step)


def _found(evidence: Evidence, text: Callable[[TlsView], str]) -> Iterator[tuple[list[str], str]]:
    """Yield, at most once: all instances that have this text, and the text of the first."""
    found = {name: text(each) for name, each in evidence.tls.items() if text(each)}
    if found:
        first = min(found)
        yield list(found), found[first] + ("" if len({*found.values()}) == 1 else f" (on {first})")


def _renew(evidence: Evidence, with_files: str = "Install valid certificates; they need no restart.") -> str:
    if evidence.policy.tls_mode == "ca":
        return "The agent renews it once it can read Parameter Store: run `etcd-asg-agent doctor` there."
    return with_files


def _shared_expiry(evidence: Evidence, view: TlsView) -> datetime | None:
    """Return the time at which the certificate expires together with the cluster's CA. No renewal helps then."""
    if evidence.policy.tls_mode != "ca" or view.certificate is None or view.authority is None:
        return None
    return view.authority.at if view.authority.at == view.certificate.at else None


def _repair(evidence: Evidence, instances: list[str]) -> Step:
    view = evidence.tls[instances[0]]
    if (end := _shared_expiry(evidence, view)) is not None and end <= evidence.now:
        return run("etcd-asg-agent tls init", effect=REPLACE_AUTHORITY)
    todo = TOO_EARLY if view.rejects_valid else f"{TRUST_ALL if view.reload_due else _renew(evidence)} {RESTART_NONE}"
    return repair(todo, *instances)
