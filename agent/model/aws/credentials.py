"""How long a process's AWS credentials last."""

from dataclasses import dataclass
from datetime import timedelta


@dataclass(frozen=True, slots=True)
class Expiring:
    """Temporary credentials that may end soon, and are not seen to renew themselves."""

    name: str  # such as "the AWS credentials of profile prod"
    left: timedelta | None  # until they expire; None: they do not say when
