"""Something in the AWS account that would harm the cluster. `hazards.py` and `healing.py` find each."""

from dataclasses import dataclass
from enum import StrEnum

from agent.model.commands import command_line


@dataclass(frozen=True, slots=True)
class AccountFinding:
    check: StrEnum  # a `Hazard` or a `Need`, whose value is the name of `doctor`'s check
    fact: str  # what is wrong
    consequence: str  # it completes the sentence "FACT, so …"
    remedy: str  # what an operator should do, without the command
    command: tuple[str, ...] = ()  # the words of the command that does it, if there is one
    severe: bool = False  # harmful without a further mistake, so `doctor` fails, and does not only warn
    bars_successors: bool = False  # certainly no new instance would become a member, so `replace` refuses
    forbids_termination: bool = False  # `remedy` says to terminate no member
    group: str = ""  # the Auto Scaling group that has the hazard

    @property
    def fix(self) -> str:
        return f"{self.remedy} with `{command_line(*self.command)}`" if self.command else self.remedy

    def __str__(self) -> str:
        return f"{self.fact}, so {self.consequence}"
