"""The alert for an object in the bucket that cannot be parsed."""

from agent.decide.situation import do
from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.advice import Advice, repair
from agent.model.decision.reasons import Reason
from agent.model.known import Unknown, UnknownReason

INVALID_OBJECT_ADVICE = (repair("restore the object's first version, or upgrade the agent if a newer one wrote it"),)


def alert_if_invalid(*documents: object, advice: Advice = INVALID_OBJECT_ADVICE) -> Decision | None:
    """Return an alert for the first of these reads that found an invalid object, or None if none did."""
    for document in documents:
        if isinstance(document, Unknown) and document.why is UnknownReason.MALFORMED:
            return do(AlertOperator.advising(Reason.MALFORMED_RECORD, *advice), document.detail)
    return None
