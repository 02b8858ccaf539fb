"""Proof that a lost generation never acknowledged a write. Only then may the agents begin the next one empty.

A cluster can accept a write before `formed.json` exists, so the absence of that file proves nothing. But a write needs
a quorum of the initial members, and each stores its claim before its etcd starts. So too few claims are a proof.

No claim is missed. The proof of loss shows that no initial member can still start, and the claims are read after the
facts of that proof.
"""

from __future__ import annotations

from agent.decide.situation import Situation
from agent.model.bucket.generation import Claim, GenerationRecord
from agent.model.etcd.cluster import quorum_of
from agent.model.host.disk import Data, Stage
from agent.model.known import Unknown, known_or
from agent.model.observation import Observation


def may_begin_empty(observed: Observation, record: GenerationRecord) -> bool:
    """Return whether the generation began empty and is not known to have formed. `never_served` decides the rest.

    It began with data if its record names a source snapshot (`seed`), or adopts a running cluster.
    """
    return observed.formed is None and record.seed is None and not record.is_adopted


def never_served(observed: Observation, record: GenerationRecord) -> bool | Unknown:
    """Return whether the generation had no source, and no quorum of its initial members ever started."""
    if not may_begin_empty(observed, record):
        return False
    if isinstance(observed.claims, Unknown):
        return observed.claims

    # Count the claims on which etcd may have started. A member that gives up its slot writes a claim too, and reports
    # that it never started (`has_withdrawn`).
    withdrawn = {filed.report.instance for filed in known_or(observed.reports, ()) if filed.report.never_started}
    return sum(claim.instance not in withdrawn for claim in observed.claims) < quorum_of(len(record.founders))


def has_withdrawn(s: Situation, record: GenerationRecord) -> bool:
    """Return whether this initial member has spent its claim without a start.

    An initial member that gives up its slot will join as a learner instead, so `give_up_initial_slot` stamps its disk
    with the first stage of a join, `adding`. No real join begins before `formed.json` exists. So until then, that
    stage can mean nothing else.
    """
    identity = s.identity
    if identity is None or not may_begin_empty(s.observed, record) or not isinstance(s.observed.claim, Claim):
        return False
    is_own = (identity.generation, identity.instance) == (record.generation, s.me.instance)
    return is_own and identity.stage is Stage.ADDING and s.disk.data is Data.EMPTY
