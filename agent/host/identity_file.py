"""The format of identity.json, which names the member that the data directory belongs to."""

from pathlib import Path

from agent.model.bucket.generation import FIRST_GENERATION
from agent.model.documents import Document, dump
from agent.model.faults import Unavailable
from agent.model.host.disk import Identity, Stage
from agent.model.ids import ClusterId, GenerationNumber, InstanceId, MemberId, Nonce, VolumeId
from agent.model.known import UnknownReason
from agent.model.limits import DOCUMENT
from agent.system import bounded_reads


def read(path: Path) -> Identity | None:
    """Return the identity, or None if the file does not exist. Raise OSError, or Unavailable if it is invalid."""
    try:
        return from_json(bounded_reads.file(path, DOCUMENT).decode())
    except FileNotFoundError:
        return None
    except ValueError as error:
        raise Unavailable(UnknownReason.MALFORMED, f"{path} is not an identity ({error})") from error


def to_json(identity: Identity) -> str:
    """Return the file's text. The last three fields are written only if they are set. `Identity` describes all."""
    return dump(
        cluster=identity.cluster,
        instance=identity.instance,
        generation=identity.generation,
        stage=identity.stage.value,
        nonce=identity.nonce,
        peer_url=identity.peer_url,
        member_id=None if identity.member_id is None else str(identity.member_id),
        cluster_id=None if identity.cluster_id is None else str(identity.cluster_id),
        **({"maybe_copy_of": identity.maybe_copy_of} if identity.maybe_copy_of else {}),
        **({"volume": identity.volume} if identity.volume else {}),
        **({"differs": True} if identity.differs else {}),
    )


def from_json(text: str) -> Identity:
    """Parse the file's text. Raise ValueError if a field is invalid."""
    doc = Document(text)
    return Identity(
        cluster=doc.name("cluster"),
        instance=InstanceId(doc.name("instance")),
        generation=GenerationNumber(doc.integer("generation", least=FIRST_GENERATION)),
        stage=doc.choice("stage", Stage),
        nonce=Nonce(doc.name("nonce")),
        peer_url=doc.peer_url("peer_url"),
        member_id=None if doc.is_null("member_id") else MemberId(doc.hexadecimal("member_id")),
        cluster_id=None if doc.is_null("cluster_id") else ClusterId(doc.hexadecimal("cluster_id")),
        maybe_copy_of=None if doc.lacks("maybe_copy_of") else InstanceId(doc.name("maybe_copy_of")),
        volume=None if doc.lacks("volume") else VolumeId(doc.name("volume")),
        differs=doc.has("differs") and doc.flag("differs"),
    )
