"""Alerts the operator when facts contradict each other, and leaves etcd exactly as it is.

Tools that carried on in such cases have lost data: they read a missing marker in the bucket as "no cluster yet",
"repaired" the good copy from a corrupt one, or started another cluster's data directory.

These rules are near the top of the rule table, so an alert blocks nearly all other rules. A running etcd goes on, and a
stopped one stays stopped. There are three exceptions: `agent.decide.alerts.bucket_faults` lets a restart or fencing
pass the first two alerts, `restart_without_record` precedes the alert on a missing generation, and the alerts about
corruption give way to fencing.
"""

import re

from agent.decide.shared.invalid_objects import INVALID_OBJECT_ADVICE, alert_if_invalid
from agent.decide.shared.missing_generation import MISSING_RECORDS_ADVICE, lacks_own_generation, why_not_to_start
from agent.decide.situation import Situation, do
from agent.model.bucket.generation import GenerationRecord
from agent.model.commands import advised
from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.advice import repair, run
from agent.model.decision.reasons import Reason
from agent.model.etcd.cluster import MemberStatus
from agent.model.etcd.version_advice import what_to_install
from agent.model.etcd.versions import CORRUPTING_VERSIONS
from agent.model.host.disk import Stage
from agent.model.ids import MemberId
from agent.model.known import Unknown, known_or
from agent.model.observation import BucketUnsound

INVALID_RECORD_ADVICE = (
    *INVALID_OBJECT_ADVICE,  # restore the object's first version, or upgrade the agent
    run("etcd-asg-agent recover", effect="it supersedes an invalid record", only_if="neither is possible"),
)


def alert_on_unsafe_bucket(s: Situation) -> Decision | None:
    """Alert when the bucket ignores conditional writes, so that two agents could both win the same record or claim."""
    # The bucket is not tested in every round, so the other rounds go by the remembered verdict.
    verdict = known_or(s.observed.bucket, s.memory.bucket.verdict)
    if isinstance(verdict, BucketUnsound):
        return do(AlertOperator(verdict.hint, Reason.UNSOUND_BUCKET), verdict.why)
    return None


def alert_on_invalid_record(s: Situation) -> Decision | None:
    """Alert when the newest record, its `formed.json` or this instance's claim cannot be parsed.

    A newer agent or another program may have written it.
    """
    invalid_record = alert_if_invalid(s.observed.head, advice=INVALID_RECORD_ADVICE)
    return invalid_record or alert_if_invalid(s.observed.formed, s.observed.claim)


def alert_on_missing_identity(s: Situation) -> Decision | None:
    """Alert when the disk has etcd data but no identity file. Its origin is unknown, and it may be the only copy."""
    if s.holds_data and s.identity is None:
        hint = (
            "to keep this data, restore its identity.json; to start without it, move the directory away. "
            "Then restart the agent"
        )
        why = "there is etcd data on the disk, but no identity.json that says which member it belongs to"
        return do(AlertOperator(hint, Reason.DATA_WITHOUT_IDENTITY), why)
    return None


def alert_on_foreign_cluster(s: Situation) -> Decision | None:
    """Alert when the disk belongs to a cluster with another name."""
    if s.identity is not None and s.identity.cluster != s.policy.cluster:
        why = f"the disk's data belongs to cluster {s.identity.cluster!r}, the settings name {s.policy.cluster!r}"
        hint = "to keep this data, correct cluster.name; to start without it, give the instance an empty data_root"
        return do(AlertOperator(hint, Reason.FOREIGN_CLUSTER), why)
    return None


def alert_on_bucket_behind_disk(s: Situation) -> Decision | None:
    """Alert when the disk belongs to a generation that the bucket lacks: it is the wrong bucket, or was emptied."""
    if s.identity is None or not lacks_own_generation(s.observed, s.memory):
        return None

    newest = "none" if s.record is None else s.record.generation
    why = f"the disk belongs to generation {s.identity.generation}, the bucket's newest is {newest}"
    # The earlier rule `restart_without_record` decides whether a stopped etcd starts. This only says why it has not.
    if s.holds_data and not s.running and (reason := why_not_to_start(s, s.identity)):
        why += f"; etcd stays down: {reason}"
    return do(AlertOperator.advising(Reason.BUCKET_BEHIND_DISK, *MISSING_RECORDS_ADVICE), why)


def alert_on_wrong_cluster_id(s: Situation) -> Decision | None:
    """Alert when the local etcd has another cluster ID than its generation, as after a restore by hand."""
    formed = s.memory.bucket.formed
    local = s.observed.local
    identity = s.identity
    if formed is None or identity is None or not isinstance(local, MemberStatus):
        return None
    # `formed` belongs to the newest generation. An older one's data has another ID anyway, and gets fenced.
    if not isinstance(s.record, GenerationRecord) or s.record.generation != identity.generation:
        return None
    if local.cluster_id == formed.cluster_id:
        return None

    why = f"its etcd has cluster ID {local.cluster_id}, generation {identity.generation} has {formed.cluster_id}"
    here = s.me.instance
    steps = (
        repair(f"stop the writers, and save this data with {advised('snapshot', 'take')} on {here}", here),
        run(
            "etcd-asg-agent recover --from NAME",
            effect="NAME is that snapshot",
            only_if="you have taken that snapshot, and want this data, which you restored by hand",
            may_lose_writes=True,
        ),
        repair(f"stop etcd on {here}, and keep its data directory", here, only_if="this data is not wanted"),
    )
    return do(AlertOperator.advising(Reason.WRONG_CLUSTER_ID, *steps), why)


def alert_on_corruption(s: Situation) -> Decision | None:
    """Alert when any member reports a CORRUPT alarm. An automatic repair could destroy the good copy."""
    raised = [error for status in s.observed.statuses for error in status.errors if "CORRUPT" in error]
    if not raised or _is_being_replaced(s):
        return None

    hint = "compare HashKV of all members at one revision, keep the majority's data, replace the odd one"
    named = ", ".join(sorted({_member_named_in(error, s) for error in raised}))
    why = f"etcd raised a CORRUPT alarm: members' data differ; it names {named}"
    return do(AlertOperator(hint, Reason.CORRUPTION), why)


def _is_being_replaced(s: Situation) -> bool:
    """Return whether a newer generation replaces the one on this disk, so that its data is to be fenced.

    The alerts about corruption then give way. The rules of fencing are later in the table, so these alerts would block
    them, and no agent would follow the record of an operator's `recover`. Fencing keeps the data, in quarantine.
    """
    if s.identity is None or s.record is None or s.record.generation <= s.identity.generation:
        return False

    # The fencing rules begin only on a record that was read in this round. Data that is already marked as fenced needs
    # no such read for the remaining steps.
    return s.identity.stage is Stage.FENCED or isinstance(s.observed.head, GenerationRecord)


def _member_named_in(error: str, s: Situation) -> str:
    """Return the member named in `memberID:123 alarm:CORRUPT`. The ID is decimal here, not hex; 0 names no member."""
    id_match = re.search(r"memberID:(\d+)", error)
    if id_match is None or int(id_match[1]) == 0:
        return "no member in particular"

    member = MemberId(int(id_match[1]))
    membership = s.memory.cluster.membership if isinstance(s.observed.membership, Unknown) else s.observed.membership
    entry = None if membership is None else membership.find(member)
    return f"member {member}" if entry is None else str(entry)


def alert_on_corrupting_version(s: Situation) -> Decision | None:
    """Alert when the installed etcd version is known to lose committed writes in a crash."""
    version = s.observed.etcd_version
    if isinstance(version, str) and version in CORRUPTING_VERSIONS and not _is_being_replaced(s):
        why = f"etcd {version} is known to lose committed writes in a crash"
        return do(AlertOperator(what_to_install(version), Reason.CORRUPTING_VERSION), why)
    return None
