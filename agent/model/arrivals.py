"""Decodes the stored history, and another agent's view or summary, when they arrive.

Code reads fields, and never a sentence. But release 0.7.0 states some facts only in its sentences, and it drops the
fields that it does not know when it passes a change on. So this module adds the missing fields to the JSON, from those
sentences. No other module may read one.

- The words here are those of 0.7.0. They stay as they are when a message is reworded.
- 0.7.0 reads the same words in what this release writes. `tests/summary/test_released_views.py` checks that.
- A field that is present is left alone. So is JSON of an unexpected shape: the caller's conversion rejects it.
"""

import re
from collections.abc import Callable, Mapping
from typing import Any

from agent.model.change import ALERT, ETCD, ETCD_VERSION, LEADER, PROBLEM, QUORUM, ROLE, Change, Event, Turn
from agent.model.documents import Document

Json = Mapping[str, Any]


def decoded_view(view: Any) -> Any:
    """Return the JSON of an agent's `/view`, with the fields that its sentences imply."""
    for path in ("activity.advice", "recovery.advice", "recovery.way_out"):
        view = _decoded_at(view, path, _decoded_step)
    return _decoded_at(view, "changes", _decoded_change)


def decoded_summary(summary: Any) -> Any:
    """Return the JSON of `summary` in an agent's `/status`, with the fields that its sentences imply."""
    for path in ("advice", "problems.advice"):
        summary = _decoded_at(summary, path, _decoded_step)
    return _decoded_at(summary, "changes", _decoded_change)


def changes_in(document: Json) -> tuple[Change, ...]:
    """Return the changes in a stored list, or in an agent's `/history`. Raise ValueError if they are invalid."""
    decoded = _decoded_at(document, "changes", _decoded_change)
    return tuple(map(Change.from_document, Document(decoded).sequence("changes", Document.within)))


def _decoded_at(value: Any, path: str, decode: Callable[[Json], Json]) -> Any:
    """Return a copy of the JSON in which each object at the path is decoded.

    Dots in the path lead into nested objects. A list stands for each of its items.
    """
    if isinstance(value, list):
        return [_decoded_at(item, path, decode) for item in value]
    if not isinstance(value, Mapping):
        return value
    if not path:
        return decode(value)

    key, _, rest = path.partition(".")
    return {**value, key: _decoded_at(value[key], rest, decode)} if key in value else value


# ---- Advice, and an agent's reasons


def _decoded_step(step: Json) -> Json:
    what = str(step.get("what"))
    implied = {
        "as_operator": "it needs an operator's credentials" in what,
        "forbids_termination": "terminate no member" in what,
        "if_late": step.get("only_if") == "that does not happen",
        "is_dated": step.get("do") == "wait" and re.search(r"\d\d:\d\d UTC", what) is not None,
    }
    return {**implied, **step}


def without_blockers(because: str) -> str:
    """Return a decision's reason without the recovery's blockers at its end. `/status` has those as values too."""
    return because.partition("; recovery waits for ")[0]


_DENIAL = re.compile(
    r"(?:.* was denied: | *)"  # a problem's detail begins after these words
    r"(?P<whole>(?P<advice>.+?) \((?:AccessDenied\w*|UnauthorizedOperation|403): (?:[^()]|\([^()]*\))*\))"
)


def denial_in(line: str) -> tuple[str, str] | None:
    """Return the advice of the denial by AWS that this line quotes, and that advice with AWS's error. None: none."""
    denial = _DENIAL.match(line)
    return None if denial is None else (denial["advice"], denial["whole"])


def awaited_at_start(body: str) -> str:
    """Return what a starting agent waits for, by the text with which its `/view` answers 503. "": it does not say."""
    return body.partition("; waiting for ")[2].strip()


# ---- Changes

_SENTENCES: Mapping[str, Mapping[str, Event | Turn]] = {
    LEADER: {r"(?P<value>\S+) is the leader": Event.LEADS},
    ROLE: {
        r"(?P<value>\S+) is now a learner": Event.IS_LEARNER,
        r"(?P<value>\S+) is now a voter": Event.IS_VOTER,
        r"(?P<value>\S+) took over the member of (?P<former>\S+)": Event.TOOK_OVER,
        r"(?P<value>\S+) is no longer a member": Event.LEFT,
    },
    ETCD: {r"\S+ fell silent": Event.SILENT, r"\S+ answers again": Event.ANSWERS},
    QUORUM: {
        r"\S+ sees no quorum": Event.NO_QUORUM,
        r"\S+ sees a quorum again": Event.QUORUM,
        r"\S+ learns that other members have a quorum": Event.QUORUM_ELSEWHERE,
    },
    ETCD_VERSION: {r"\S+ now runs etcd (?P<value>\S+)( .*)?": Event.RUNS},
    ALERT: {
        r"\S+ needs an operator: see `etcd-asg-agent runbook (?P<value>\S+)`": Event.ALERTS,
        r"\S+ no longer needs an operator": Event.ALERT_ENDED,
    },
    PROBLEM: {
        r"problem began:.*": Turn.BEGAN,
        r"problem keeps returning:.*": Turn.RECURS,
        r"problem ended:.*": Turn.ENDED,
    },
}
"""By a subject's topic or aspect, the event that each sentence states. A named group is a further field of `Change`."""


def _decoded_change(change: Json) -> Json:
    subject, text = change.get("subject"), change.get("text")
    if change.get("event") or not isinstance(subject, str) or not isinstance(text, str):
        return change

    # Only the sentences of this subject count: an operator's reason for a hold may end like any other.
    first_word, _, aspect = subject.partition(" ")
    sentences = _SENTENCES.get(first_word if first_word in (LEADER, PROBLEM) else aspect, {})
    for sentence, event in sentences.items():
        if match := re.fullmatch(sentence, text):
            return {**change, "event": event.value, **match.groupdict()}
    return change
