"""The changelog's steps for a user of the last release, whatever the heading of this release is."""

import re
from dataclasses import dataclass

from tests.kit.checkout import ROOT
from tests.kit.releases import LAST_RELEASE


@dataclass(frozen=True)
class Step:
    """One item of the numbered list."""

    text: str

    @property
    def commands(self) -> list[str]:
        return re.findall(r"`((?:etcd-asg-agent|deploy/\w+|terraform|aws|git|make|pipx) [^`]+)`", self.text)


def since_the_last_release() -> str:
    """Return this release's section, from its upgrade steps on."""
    text = (ROOT / "CHANGELOG.md").read_text(encoding="utf-8")
    return text.partition(f"\n### Upgrading from {LAST_RELEASE.name}\n")[2].partition("\n## ")[0]


def upgrade_steps() -> list[Step]:
    steps = since_the_last_release().partition("\n### ")[0]
    return [Step(text) for text in re.findall(r"(?m)^\d+\. (.*(?:\n+ +.*)*)", steps)]
