"""A program that writes and reads the views and the status of several incidents, with the code of its working folder.

It also runs in the checkout of the last release, so it may use only the names that this release and its tests have.
"""

import json
import sys
from dataclasses import replace
from datetime import timedelta

import msgspec

from agent import __version__
from agent.cli.status.screen import screen
from agent.decide.upkeep.maintenance import HINT
from agent.model.aws.fleet import InstanceState, TerminatingHook
from agent.model.bucket.log_archive import Shipping, ShippingState
from agent.model.bucket.snapshot import RestoreTestResult
from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.reasons import Reason
from agent.model.decision.tasks import ReplayArchive, TaskRunning
from agent.model.known import Unknown, UnknownReason
from agent.summary.values import AgentState, Summary
from agent.summary.views import AgentAnswer, AgentView
from agent.telemetry.json_values import plain
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C
from tests.kit.examples.log_archive import SERIES, ending_with, header
from tests.summary.scene import TESTED, Scene


def stopped_member(scene):
    scene.loses(C)


def disk_about_to_end(scene):
    scene.loses(C)
    hook = TerminatingHook("leave", 900, scene.now + timedelta(minutes=9))
    ending = replace(ex.instance(C), state=InstanceState.STOPPED, lifecycle="Terminating:Wait", hook=hook)
    scene.listing = ex.fleet(ex.instance(A), ex.instance(B), ending)


def no_quorum(scene):
    scene.loses(C)
    for name in (A, B):
        scene.reports(name, leader=None)
        scene.quiet_round(name, local=scene.answers[name], membership=ex.TIMEOUT)


def full_database(scene):
    for name in (A, B, C):
        scene.reports(name, errors=("alarm:NOSPACE",), db_size_bytes=2 << 30, db_size_in_use_bytes=2 << 30)
    scene.quiet_round(A, Decision(AlertOperator(HINT, Reason.DATABASE_FULL), "i-c raised NOSPACE", "nospace"))


def failed_restore_test(scene):
    scene.aws.sim.empty_bucket("drills/")
    scene.aws.put(replace(TESTED, result=RestoreTestResult.FAILED))


def denied_backups(scene):
    denied = Unknown(UnknownReason.DENIED, f"s3:PutObject was denied: {'a long text ' * 20}")
    shipping = Shipping(ShippingState.DENIED, header(990), scene.now, denied, has_lost_access=True)
    for name in (A, B, C):
        scene.quiet_round(name, shipping=shipping, manifest=ex.manifest())


FROM_THE_START = replace(SERIES, first_index=1, cluster_id=ex.record(A, B, C).initial_cluster_id)


def stopped_member_before_the_first_snapshot(scene):
    shipping = Shipping(ShippingState.SHIPPING, header(1000, series=FROM_THE_START))
    scene.has_snapshots()
    for name in (A, B, C):
        example = ex.a_healthy_three(name).remembering(manifest=None, listed=())
        scene.plays(example.seeing(snapshots=(), manifest=None, shipping=shipping))
    scene.loses(C)


def no_quorum_before_the_first_snapshot(scene):
    scene.has_snapshots()
    for name in (A, B, C):
        example = ex.a_lost_three(name).remembering(manifest=None, listed=())
        # Only A has read the log archive, so B must take what it holds from A's view.
        read = {"log_archive": ending_with(header(series=FROM_THE_START))} if name == A else {}
        scene.plays(example.seeing(snapshots=(), manifest=None, **read))
        scene.answers[name] = ex.SILENT
    scene.listing = ex.fleet(*map(ex.instance, (A, B, C)))


def long_replay(scene):
    work = TaskRunning(ReplayArchive(header(), ex.snapshot_name()), scene.now, 20480)
    work = replace(work, entries_done=1200, entries_known=1_728_000, moving_seconds=5.0)
    scene.plays(ex.a_lost_three(A).seeing(work=work))
    scene.plays(ex.a_lost_three(B))
    scene.answers = dict.fromkeys((A, B, C), ex.SILENT)


INCIDENTS = (
    long_replay,
    stopped_member,
    disk_about_to_end,
    no_quorum,
    stopped_member_before_the_first_snapshot,
    no_quorum_before_the_first_snapshot,
    full_database,
    failed_restore_test,
    denied_backups,
)


def scene_of(incident):
    scene = Scene()
    scene.passes(60)
    incident(scene)
    return scene


def written(incident):
    """Return what A's agent serves."""
    scene = scene_of(incident)
    summary = scene.summary(A)
    return plain({"summary": summary, "view": scene.agents[A].view(scene.now)})


def understood(incident, served):
    """Return the screen for A's status, and the summary that B's agent makes with A's view."""
    scene = scene_of(incident)
    own_witnesses = scene.witnesses
    answer = AgentAnswer(AgentState.RUNNING, msgspec.convert(served["view"], AgentView))

    def ask(address):
        return answer if address == ex.IPS[A] else own_witnesses.agent(address)

    summary = scene.agents[B].refresh(replace(own_witnesses, agent=ask), watched=True)
    assert scene.exceptions == []
    return {
        "screen": [line.text for line in screen({"summary": served["summary"]})],
        "summary": plain(summary),
        "own verdict": scene_of(incident).summary(B).verdict,  # with the view of an A that runs this code
    }


def write():
    return {"version": __version__} | {incident.__name__: written(incident) for incident in INCIDENTS}


def read():
    served = json.load(sys.stdin)
    return {incident.__name__: understood(incident, served[incident.__name__]) for incident in INCIDENTS}


def describe():
    """Return the JSON schema of each type in a view or a summary."""
    return msgspec.json.schema_components([AgentView, Summary])[1]


if __name__ == "__main__":
    job = {"write": write, "read": read, "describe": describe}[sys.argv[1]]
    json.dump(job(), sys.stdout)
