"""What the check found, in Markdown. It names no account and no person, whatever AWS wrote into a message."""

import re
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field

from tests.kit.aws_delays import Delay
from tests.kit.terraform import TerraformFailed
from tools.aws_check.assumptions import Assumption
from tools.aws_check.phases import EVERY_S, Sightings, delays_in

PRIVATE = {
    r"(?<!\d)\d{12}(?!\d)": "ACCOUNT",
    r"(?<=:ACCOUNT:)(?:assumed-role|federated-user|role|user)/[^\s\"]+": "IDENTITY",
    r"(?<=authorization failure message: )\S+": "OMITTED",
    r"/home/[^/\s]+": "~",
}
OF_THIS_ACCOUNT = re.compile("AccessDenied|Unauthorized|Expired|credential|OperationNotPermitted|LimitExceeded|vCPU")
LINES_OF_A_FAILURE = 40
EMULATED = "**This run used an emulator. It confirms nothing about AWS, and its seconds are not AWS's.**"
METHOD = (
    "One client, an etcd user with its own prefix, writes up to five new keys a second, each on a new connection "
    "with a time limit of 2 s. The outage is the longest time without an acknowledged write."
)
OF_DELAYS = (
    "The modelled outages in docs/reference/benchmarks.md rest on the assumed seconds. Each measured value is one "
    f"instance's, to within {EVERY_S:.0f} s. The events `load-balancer` and `total-loss` skip the system's shutdown."
)


@dataclass(frozen=True, slots=True)
class Outage:
    """What the client saw of one event."""

    event: str
    seconds: float
    has_ended: bool
    acknowledged: int
    failed: int
    failing_s: float
    """From the first failed write to the last."""


@dataclass
class Report:
    """The verdicts, the outages, and each step with its time."""

    facts: dict[str, str]
    is_emulated: bool = False
    held: dict[Assumption, bool] = field(default_factory=dict)
    outages: list[Outage] = field(default_factory=list)
    losses: dict[str, str] = field(default_factory=dict)
    """By event."""
    sightings: dict[str, Mapping[str, Sightings]] = field(default_factory=dict)
    """By event and instance."""
    steps: list[tuple[str, float, str]] = field(default_factory=list)
    failure: str = ""

    @contextmanager
    def step(self, what: str) -> Iterator[None]:
        """For the length of a block: one row of the table. Whatever ends it early is the check's failure, too."""
        began, ended = time.monotonic(), "failed"
        try:
            yield
            ended = "ok"
        except Exception as error:
            self.failed(str(error) or repr(error))
            raise
        finally:
            self.steps.append((what, time.monotonic() - began, ended))

    @contextmanager
    def trying(self, assumption: Assumption) -> Iterator[None]:
        """A failed assertion or Terraform refutes it. Ctrl-C, a failed call or this account's limits say nothing."""
        try:
            yield
        except (AssertionError, TerraformFailed) as error:
            if not OF_THIS_ACCOUNT.search(str(error)):
                self.held[assumption] = False
            raise
        self.held[assumption] = True

    def failed(self, why: str) -> None:
        """Keeps the first reason: the others follow from it."""
        self.failure = self.failure or "\n".join(why.strip().splitlines()[-LINES_OF_A_FAILURE:])

    def verdict(self, assumption: Assumption) -> str:
        if assumption not in self.held:
            return "not tried"
        if self.is_emulated:
            return f"not tried ({'passed' if self.held[assumption] else 'failed'} on the emulator)"
        return "confirmed" if self.held[assumption] else "**refuted**"

    def _row_of(self, delay: Delay) -> tuple[str, int, str]:
        by_event = []
        for event, instances in self.sightings.items():
            found = (delays_in(seen) for seen in instances.values())
            if seconds := sorted(round(delays[delay]) for delays in found if delay in delays):
                by_event.append(f"{event}: {', '.join(map(str, seconds))}")
        return delay.what, delay.seconds, "; ".join(by_event) or "not measured"

    def text(self) -> str:
        outages = [
            (
                each.event,
                f"{'' if each.has_ended else 'at least '}{each.seconds:.1f}",
                each.acknowledged,
                f"{each.failed} within {each.failing_s:.1f} s" if each.failed else 0,
                self.losses.get(each.event, "unknown"),
            )
            for each in self.outages
        ]
        parts = [
            f"# AWS check: {'failed' if self.failure else 'passed'}{' (emulated)' if self.is_emulated else ''}",
            EMULATED if self.is_emulated else "",
            "\n".join(f"- {name}: {value}" for name, value in self.facts.items()),
            self.failure and f"```\n{self.failure}\n```",
            "## Assumptions",
            _table(("assumption", "on AWS"), ((each, self.verdict(each)) for each in Assumption)),
            f"## Outages\n\n{METHOD}",
            _table(("event", "outage in seconds", "acknowledged writes", "failed", "lost"), outages),
            f"## AWS's delays\n\n{OF_DELAYS}",
            _table(("phase", "assumed seconds", "measured seconds"), map(self._row_of, Delay)),
            "## Steps",
            _table(("step", "seconds", "result"), ((what, round(took), ended) for what, took, ended in self.steps)),
        ]
        return without_accounts("\n\n".join(filter(None, parts)) + "\n")


def _table(heads: Sequence[str], rows: Iterable[Sequence[object]]) -> str:
    return "\n".join(f"| {' | '.join(map(str, each))} |" for each in (heads, ["---"] * len(heads), *rows))


def without_accounts(text: str) -> str:
    """An account's number is twelve digits, wherever it stands. The name of a session is often an email address."""
    for pattern, replacement in PRIVATE.items():
        text = re.sub(pattern, replacement, text)
    return text
