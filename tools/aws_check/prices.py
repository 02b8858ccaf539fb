"""What the example costs, by parts. `python -m tools.aws_check.prices` prints the table of costs.md."""

import sys
from collections.abc import Iterable
from dataclasses import dataclass

REGION = "us-east-1"
LOOKED_UP = "December 2026"
HOURS_A_MONTH = 730
INSTANCE_TYPE = "m6i.large"
"""The example's default."""


@dataclass(frozen=True, slots=True)
class Part:
    """One line of the bill, in US dollars."""

    what: str
    count: int
    a_month: float
    """Of one."""

    @property
    def total(self) -> float:
        return self.count * self.a_month


def by_the_hour(dollars: float) -> float:
    """The same for a month."""
    return dollars * HOURS_A_MONTH


PARTS = (
    Part(f"instances `{INSTANCE_TYPE}`, on demand (0.096 an hour)", 3, by_the_hour(0.096)),
    Part("volumes `gp3`, 10 + 20 GB an instance (0.08 a GB)", 3, 30 * 0.08),
    Part("detailed monitoring (7 metrics an instance, 0.30 each)", 3, 7 * 0.30),
    Part("Network Load Balancer (0.0225 an hour, and 0.006 an NLCU of traffic)", 1, by_the_hour(0.0225)),
    Part("KMS key", 1, 1.00),
    Part("metrics in CloudWatch alarms (0.10 each)", 8, 0.10),
    Part("metrics of the agents (0.30 each)", 5, 0.30),
    Part("agents' calls to CloudWatch (one a minute, 0.01 for 1,000)", 3, by_the_hour(60 * 0.01 / 1000)),
    Part("CloudWatch dashboard (an account's first three are free)", 1, 3.00),
    Part("log archive (its requests to S3, if clients write in every second)", 1, 16.00),
)


def total(parts: Iterable[Part] = PARTS, hours: float = HOURS_A_MONTH) -> float:
    """For so many hours."""
    return sum(each.total for each in parts) * hours / HOURS_A_MONTH


def table() -> str:
    """A month of the example, as Markdown."""
    rows = [f"| {each.count} | {each.what} | {each.total:.2f} |" for each in PARTS]
    return "\n".join(["| | | USD a month |", "|---|---|---|", *rows, f"| | **together** | **{total():.0f}** |"])


if __name__ == "__main__":
    sys.stdout.write(f"{table()}\n")
