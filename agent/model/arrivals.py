"""Reads the facts that only a sentence states, when it arrives from the bucket or from another agent.

Code reads fields, and never a sentence. No other module may make an exception to that.

- Release 0.7.0 and earlier stored a change's event only in its sentence. `changes_in` adds the missing fields. The
  words of `_SENTENCES` are the stored ones, and stay as they are when a message is reworded.
- Earlier releases did the same in the record of a restore test, and in the hold that stops a cluster.
- An agent's reasons have no fields for their parts. The last release writes and reads the same words.
"""

import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from agent.model.change import ALERT, ETCD, ETCD_VERSION, LEADER, PROBLEM, QUORUM, ROLE, Change, Event, Turn
from agent.model.documents import Document

# ---- An agent's reasons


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


# ---- Restore tests and holds

_CARRIED_BY_0_8_0 = "an earlier test of this snapshot failed, and this one could not compare all its keys"
_UNUSABLE_BY_0_7_0 = re.compile(r"s3://\S+: (.*?); restore an older one \(`etcd-asg-agent snapshot list`\)")

STOP_REASON = "`recover --at` stops the cluster. If that command no longer runs, `hold off` brings the cluster back"
"""The beginning of the reason of every stop. A stop without a `writer` is recognised by it, so it must not change.

The stops of `--from` and `--planned` have it too, although it names `--at`.
"""


def states_a_carried_failure(detail: str) -> bool:
    """Return whether a restore test's failure is an earlier test's, for a record without the field `carried`."""
    return detail.startswith(_CARRIED_BY_0_8_0)


def without_advice_to_restore(detail: str) -> str:
    """Return a restore test's detail. 0.7.0 stored an error's advice, which is wrong for a cluster that serves."""
    return _UNUSABLE_BY_0_7_0.sub(r"the snapshot is unusable: \1", detail)


def states_a_stop(why: str) -> bool:
    """Return whether a hold's reason is that of a `recover` that stops the cluster."""
    return why.startswith(STOP_REASON)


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


def changes_in(document: Mapping[str, Any]) -> tuple[Change, ...]:
    """Return the changes in a stored list, or in an agent's `/history`. Raise ValueError if they are invalid."""
    stored = Document(document).sequence("changes", Document.within)
    return tuple(_with_its_event(Change.from_document(change)) for change in stored)


def _with_its_event(change: Change) -> Change:
    """Return the change with the fields that its sentence implies, unless it has an event already."""
    if change.event:
        return change

    # Only the sentences of this subject count: an operator's reason for a hold may end like any other.
    first_word, _, aspect = change.subject.partition(" ")
    sentences = _SENTENCES.get(first_word if first_word in (LEADER, PROBLEM) else aspect, {})
    for sentence, event in sentences.items():
        if match := re.fullmatch(sentence, change.text):
            named = match.groupdict()
            return replace(change, event=event.value, value=named.get("value", ""), former=named.get("former", ""))
    return change
