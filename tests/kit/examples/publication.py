"""A new learner that has missed its own publication."""

from dataclasses import replace
from datetime import timedelta

from agent.decide.membership.publication import STARTING
from agent.model.decision.actions import Action, Outcome, StampIdentity, StartEtcd
from agent.model.etcd.startup import Startup
from agent.model.host.disk import Data, Disk, Stage
from agent.model.memory.attempts import Attempt
from tests.kit.examples.cluster import NOW, A, B, D, Example, a_learner, answers, identity
from tests.kit.examples.safety import EXISTING

INSTALLED = Startup(applied_index=1000, pending_proposals=1, snapshots_received=1, snapshots_under_way=0)
JOINING = identity(D, Stage.JOINING)


def having_done(example: Example, *done: Action, seconds_ago: float = 1) -> Example:
    attempts = example.memory.attempts
    for each in done:
        attempts = attempts.after(Attempt(each, Outcome.DONE, NOW - timedelta(seconds=seconds_ago)))
    return replace(example, memory=replace(example.memory, attempts=attempts))


def an_unpublished_learner(started_s_ago: float = 1) -> Example:
    """D's etcd has installed the leader's snapshot, and has never answered."""
    example = a_learner().seeing(
        disk=Disk(JOINING, Data.PRESENT), startup=INSTALLED, local=STARTING, answers=answers(A, B, silent=(D,))
    )
    return having_done(example, StampIdentity(JOINING), StartEtcd(EXISTING), seconds_ago=started_s_ago)
