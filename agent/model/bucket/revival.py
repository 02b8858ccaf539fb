"""`assembly/revivals/N/i-….json`: the agents' one attempt to start or reboot an instance of generation N.

The object makes the call happen at most once, whichever agent makes it and however often agents restart:

1. An agent *claims* the call: it writes the object without an answer, on the condition that no other agent has.
2. Only that agent's process makes the call.
3. It writes EC2's answer. If that says that the call had no effect, any agent may claim it again.

So a claim without an answer counts as an accepted call: the reply was lost, or the agent died before it could write it.
Only for a start can EC2 show the opposite later, because a start renews the instance's launch time.
"""

from dataclasses import dataclass, field
from datetime import datetime
from enum import StrEnum

from agent.model.documents import Document, dump
from agent.model.ids import InstanceId, Nonce
from agent.model.limits import clipped


class Boot(StrEnum):
    """How an instance is brought back."""

    START = "start"  # it is stopped
    REBOOT = "reboot"  # it hangs


class BootAnswer(StrEnum):
    """What came of the claimed call."""

    NONE = "none"  # the call is about to be made, or may have been accepted
    ACCEPTED = "accepted"
    REFUSED = "refused"  # for the time being, as for a lack of capacity
    DENIED = "denied"  # the instance role lacks the right
    WITHDRAWN = "withdrawn"  # the facts changed after the claim, so no call was made
    INVALID = "invalid"  # never stored: the object cannot be read, so it may stand for any call


@dataclass(frozen=True, slots=True)
class Revival:
    """The last claim on one instance, with its answer."""

    instance: InstanceId
    boot: Boot
    by: InstanceId  # the instance whose agent has claimed the call
    nonce: Nonce  # by it, that agent's process recognises its claim
    answer: BootAnswer = BootAnswer.NONE
    detail: str = field(default="", compare=False)  # EC2's error, if it has refused this call or the previous one
    previous: BootAnswer = field(default=BootAnswer.NONE, compare=False)  # to the call that this one repeats, if any
    is_lasting: bool = field(default=False, compare=False)  # unlike a lack of capacity, that refusal needs an operator
    launched_at: datetime | None = field(default=None, compare=False)  # before the call; None: 0.8.0 has stored it
    age_seconds: float = field(default=0.0, compare=False)  # since the last write, by S3's clock
    version: str | None = field(default="", compare=False)  # the ETag. "": not stored yet; None: the store has none

    @classmethod
    def invalid(cls, instance: InstanceId) -> Revival:
        """Return what stands for an invalid object under this instance's key."""
        return cls(instance, Boot.REBOOT, InstanceId(""), Nonce(""), BootAnswer.INVALID)

    @property
    def may_have_booted(self) -> bool:
        return self.answer in (BootAnswer.NONE, BootAnswer.ACCEPTED)

    def to_json(self) -> str:
        return dump(
            instance=self.instance,
            boot=self.boot.value,
            by=self.by,
            nonce=self.nonce,
            answer=self.answer.value,
            detail=clipped(self.detail),
            previous=self.previous.value,
            is_lasting=self.is_lasting,
            **({"launched_at": self.launched_at.isoformat()} if self.launched_at else {}),
        )

    @classmethod
    def from_json(cls, text: str) -> Revival:
        doc = Document(text)
        return cls(
            instance=InstanceId(doc.name("instance")),
            boot=doc.choice("boot", Boot),
            by=InstanceId(doc.name("by")),
            nonce=Nonce(doc.name("nonce")),
            answer=doc.choice("answer", BootAnswer),
            detail=clipped(doc.text("detail")),
            previous=doc.choice("previous", BootAnswer),
            is_lasting=doc.has("is_lasting") and doc.flag("is_lasting"),
            launched_at=doc.time("launched_at") if doc.has("launched_at") else None,
        )
