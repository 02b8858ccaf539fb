"""A program that writes and reads the history in all its forms, with the code of its working folder.

It also runs in the checkout of the last release, so it may use only the names that this release and its tests have.
"""

import json
import sys
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

import msgspec

from agent.cli.history import merging, timeline
from agent.decide.recovery.loss import judge_loss
from agent.host import history_file
from agent.model.bucket.generation import Cause, GenerationRecord
from agent.model.bucket.log_archive import ChunkHeader
from agent.model.bucket.recorded_changes import Batch, BatchName
from agent.model.bucket.snapshot import Manifest
from agent.summary import changes
from agent.summary.keeping import unsaved
from agent.summary.values import AgentState
from agent.summary.views import AgentAnswer, AgentView
from agent.telemetry.json_values import plain
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C
from tests.summary.scene import Scene


def stored_by(scene, name):
    """Return what this agent shares, what it writes to its disk, and what it uploads."""
    agent = scene.agents[name]
    with TemporaryDirectory() as root:
        history_file.write(Path(root), agent.history)
        file = (Path(root) / history_file.NAME).read_text()
    batch = Batch(unsaved(agent.history, (), scene.now))
    upload = {"key": batch.named(name, "nonce").key, "body": batch.to_json()}
    return {"view": plain(agent.view(scene.now)), "file": file, "upload": upload}


def write():
    """Return A's history after a corruption that has ended and a member's silence, and the record of a recovery."""
    scene = Scene()
    for answer in (ex.status(C), replace(ex.status(C), errors=("alarm:CORRUPT",)), ex.status(C), ex.SILENT, ex.SILENT):
        scene.passes(60)
        scene.answers[C] = answer
        scene.summary(A)

    lost = ex.a_lost_three(A)
    evidence = judge_loss(lost.observed, lost.memory, lost.policy).evidence
    record = replace(ex.next_record(ex.manifest()), cause=Cause("quorum-lost", evidence))
    return {**stored_by(scene, A), "record": record.to_json()}


def write_outage():
    """Return A's history after an upgrade of C's etcd, and a minute without a quorum that ends at 12:05."""
    scene = Scene()
    healthy = {name: ex.status(name) for name in (A, B, C)}
    upgraded = healthy | {C: replace(ex.status(C), version="3.9.0")}
    leaderless = {name: replace(status, leader=None) for name, status in upgraded.items()}
    for answers in (healthy, upgraded, upgraded, leaderless, upgraded):
        scene.passes(60)
        scene.answers = dict(answers)
        scene.summary(A)
    return write() | stored_by(scene, A)


def pass_on():
    """Return B's history after it has heard the given view of A's agent."""
    given = json.load(sys.stdin)
    scene = Scene()
    scene.passes(300)
    own_witnesses = scene.witnesses
    answer = AgentAnswer(AgentState.RUNNING, msgspec.convert(given["view"], AgentView))

    def ask(address):
        return answer if address == ex.IPS[A] else own_witnesses.agent(address)

    scene.agents[B].refresh(replace(own_witnesses, agent=ask), watched=True)
    assert scene.exceptions == []
    return given | stored_by(scene, B)


def read():
    """Return the lines that `history` makes of the given file, of the upload, and of the record's proof."""
    given = json.load(sys.stdin)
    with TemporaryDirectory() as root:
        (Path(root) / history_file.NAME).write_text(given["file"])
        in_file = merging.of_agents(history_file.read(Path(root)), [])
    batch = Batch.from_json(BatchName.in_key(given["upload"]["key"]), given["upload"]["body"])

    record = GenerationRecord.from_json(given["record"])
    *_, loss = timeline.of_loss(record, [], [])
    return {
        "file": [change.text for change in in_file if change.subject != "generation"],
        "upload": [change.text for change in merging.of_agents([], [batch])],
        "loss": loss.text,
    }


def read_backups():
    """Return the times in the given chunk's header, manifest of a replay, and record."""
    given = json.load(sys.stdin)
    times = (
        ChunkHeader.from_json(given["header"]).at,
        Manifest.from_json(given["manifest"]).replayed.at,
        GenerationRecord.from_json(given["record"]).provenance.replayed_until,
    )
    return [at.isoformat() for at in times]


def understand():
    """Return what this code concludes from each of the given changes, once it has read them from a file."""
    with TemporaryDirectory() as root:
        (Path(root) / history_file.NAME).write_text(sys.stdin.read())
        stored = history_file.read(Path(root))
    return [
        {
            "quorum": [changes.shows_a_quorum(change), changes.shows_no_quorum(change)],
            "members": changes.memberships_in([change]),
            "turn": change.turn and change.turn.name,
        }
        for change in stored
    ]


if __name__ == "__main__":
    jobs = (write, write_outage, pass_on, read, read_backups, understand)
    job = {each.__name__.replace("_", "-"): each for each in jobs}[sys.argv[1]]
    json.dump(job(), sys.stdout)
