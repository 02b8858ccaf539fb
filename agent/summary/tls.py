"""Finds the problems with TLS: connections that fail, certificates that expire soon, and restarts that are due."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from agent.summary.evidence import Evidence
from agent.summary.values import Problem, Summary
from agent.summary.views import TlsView
from agent.summary.wording import PEER_TLS_FAILS, TLS_FAILS, clock, duration

RESTART_NONE = "Until then restart no etcd: it could not reconnect."
TRUST_ALL = "Keep every authority that is in use in the bundles, and use valid certificates."
FINISH_UPGRADE = "Finish that change of version (`etcd-asg-agent upgrade plan`), or install the version that runs."
TOO_EARLY = (
    "etcd has not loaded the certificates' authority. Put the old certificates back until the agents have restarted "
    "every etcd. Without valid old ones, stop etcd on all members: the agents start it, after a short outage."
)


def failing_connections(e: Evidence) -> Iterator[Problem]:
    """Yield the instances on which a handshake fails. Connections that exist may hide that."""
    for names, first, why in _found(e, lambda each: each.client_fault):
        yield Problem(f"new clients cannot connect to {names}: {why}", _repair(e, first), TLS_FAILS)
    for names, first, why in _found(e, lambda each: each.peer_fault):
        yield Problem(f"members cannot reconnect to {names}: {why}", _repair(e, first), PEER_TLS_FAILS)


def tls_warnings(s: Summary, e: Evidence) -> Iterator[Problem]:
    """Yield what will break connections unless an operator acts, and the restarts that are still to come."""
    for names, _, why in _found(e, lambda each: each.unusable):
        yield Problem(f"on {names}, {why}", "Repair the file before etcd restarts.", "EtcdReloadWaits", degrades=False)
    yield from _reloads(e)
    rotate = "Rotate it: `etcd-asg-agent tls rotate`." if e.policy.tls_mode == "ca" else "Replace it in the bundle."
    kinds = (
        ({name: each.certificate for name, each in e.tls.items()}, _renew(e), "EtcdCertificateExpiresSoon"),
        ({name: each.authority for name, each in e.tls.items()}, rotate, "EtcdAuthorityExpires"),
    )
    failing = {name for name, each in e.tls.items() if each.client_fault or each.peer_fault}
    for found, todo, entry in kinds:
        due = [(each.at, name, each.name) for name, each in found.items() if each is not None and name not in failing]
        if due:
            at, name, what = min(due)
            when = f"expires in {duration(at - s.at)}, at" if at > s.at else "expired at"
            yield Problem(f"on {name}, {what} {when} {clock(at, s.at)}", todo, entry, degrades=False)


def _reloads(e: Evidence) -> Iterator[Problem]:
    due = [name for name, each in e.tls.items() if each.reload_due and not each.rejects_valid]
    if not due:
        return
    what = f"etcd must restart on {', '.join(due)} to load the changed authorities"
    todo = "Wait before you install new certificates: the agents restart one at a time, unless on hold or unhealthy."
    but = ""
    for names, _, version in _found(e, lambda each: each.reload_changes_to):
        but, todo = f", but would start as another version on {names}: {version}", FINISH_UPGRADE
    for _, first, why in _found(e, lambda each: each.reload_obstacle):
        but, todo = f", but could not reconnect from {first}: {why}", f"{TRUST_ALL} {RESTART_NONE}"
    yield Problem(what + but, todo, "EtcdReloadWaits", degrades=False)


def _found(e: Evidence, text: Callable[[TlsView], str]) -> Iterator[tuple[str, str, str]]:
    """Yield, at most once: all instances that have this text, the first of them, and its text."""
    found = {name: text(each) for name, each in e.tls.items() if text(each)}
    if found:
        first = min(found)
        yield ", ".join(found), first, found[first] + ("" if len({*found.values()}) == 1 else f" (on {first})")


def _renew(e: Evidence) -> str:
    if e.policy.tls_mode == "ca":
        return "The agent renews it once it can read Parameter Store: run `etcd-asg-agent doctor` there."
    return "Install valid certificates; they need no restart."


def _repair(e: Evidence, instance: str) -> str:
    view = e.tls[instance]
    return TOO_EARLY if view.rejects_valid else f"{TRUST_ALL if view.reload_due else _renew(e)} {RESTART_NONE}"
