"""What the judge can find."""

from dataclasses import dataclass
from enum import StrEnum


class Fault(StrEnum):
    RESCUE_REFUSES = "a rescue refuses files on which etcd starts"
    RESCUE_INVENTS = "a rescue gives a log that no leader had"
    RESCUE_LOSES = "a rescue loses entries that the member had stored"
    READER_REFUSES = "the reader calls files damaged on which etcd starts"
    READER_GIVES_UP = "the reader cannot describe the files"
    WRONG_END = "the reader reports another end than the rescue has"
    WRONG_COMMIT = "the reader reports a wrong commit index"
    WRONG_MEMBERS = "the reader reports another member list than the committed one"
    MISSED_VOTERS = "the reader misses the voters that etcd would start with"
    RANKING_LOSES = "the best survivor lacks committed entries that another survivor has"
    NOT_EVERY_WRITE = "survivors count as having every write, and lack one"
    BACKUP_LOSES = "the choice between a backup and a survivor loses committed entries"
    TAIL_INVENTS = "the tail gives an entry that is not committed"
    TAIL_WITHHOLDS = "the tail withholds committed entries"


Found = tuple[Fault, str]
"""What a check yields: the fault, and its evidence."""


@dataclass(frozen=True)
class Finding:
    fault: Fault
    seed: int
    line: str
    moment: str
    evidence: str

    def __str__(self) -> str:
        return f"seed {self.seed}, etcd {self.line}, {self.moment}: {self.fault}: {self.evidence}"
