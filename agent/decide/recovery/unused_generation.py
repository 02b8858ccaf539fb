"""Proof that a lost generation never acknowledged a write. Only then may the agents begin the next one empty.

This is the case of a cluster whose instances were terminated while it was forming. It has no snapshot and no surviving
member, and without this proof it would wait for an operator.

A cluster can accept a write before `formed.json` exists, so the absence of that file proves nothing. But a write needs
a quorum of the initial members, and each stores its claim before its etcd starts. So if fewer than a quorum have a
claim, such as one of three, there was no write.

No claim can appear after they were counted: the proof of loss shows that no initial member can still start, and the
loop reads the claims after the facts of that proof.
"""

from agent.decide.situation import Situation
from agent.model.bucket.generation import Claim, GenerationRecord
from agent.model.etcd.cluster import quorum_of
from agent.model.host.disk import Data, Stage
from agent.model.known import Unknown, known_or
from agent.model.observation import Observation


def may_begin_empty(observed: Observation, record: GenerationRecord) -> bool:
    """Return whether the next generation might begin empty. This is only the first condition of `never_served`.

    The bucket must have answered that this generation has no `formed.json`: an Unknown gives False. The generation must
    also have begun empty itself, so its record names no source snapshot (`seed`), and adopts no running cluster.
    """
    return observed.formed is None and record.seed is None and not record.is_adopted


def never_served(observed: Observation, record: GenerationRecord) -> bool | Unknown:
    """Return whether the generation had no source, and no quorum of its initial members ever started.

    Return Unknown if the claims were not read. True is a proof only together with the proof of loss.
    """
    if not may_begin_empty(observed, record):
        return False
    if isinstance(observed.claims, Unknown):
        return observed.claims

    # Count the claims on which etcd may have started. A member that gives up its slot writes a claim too, and reports
    # that it never started (`has_withdrawn`). If the reports are unknown, every claim counts, which is the safe side.
    withdrawn = {filed.report.instance for filed in known_or(observed.reports, ()) if filed.report.never_started}
    return sum(claim.instance not in withdrawn for claim in observed.claims) < quorum_of(len(record.founders))


def has_withdrawn(s: Situation, record: GenerationRecord) -> bool:
    """Return whether this initial member has spent its claim without a start. Its report says so in `never_started`.

    An initial member that gives up its slot will join as a learner instead, so `give_up_initial_slot` stamps its disk
    with the first stage of a join, `adding`. No real join begins before `formed.json` exists. So until then, that
    stage can mean nothing else.
    """
    identity = s.identity
    if identity is None or not may_begin_empty(s.observed, record) or not isinstance(s.observed.claim, Claim):
        return False
    is_own = (identity.generation, identity.instance) == (record.generation, s.me.instance)
    return is_own and identity.stage is Stage.ADDING and s.disk.data is Data.EMPTY
