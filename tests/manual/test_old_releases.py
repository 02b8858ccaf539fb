"""Only the last release must work beside this checkout, so the pages and the agent's code name none before it."""

import re
from pathlib import Path

from tests.kit.checkout import ROOT
from tests.kit.releases import LAST_RELEASE, RELEASES

CHECKED = ("agent/**/*.py", "lab/**/*.py", "docs/**/*.md", "docs/*.yaml", "docs/*.json", "*.md", "contributing/*.md")
ON_UPGRADES = {"CHANGELOG.md", "docs/tasks/upgrade.md"}
READERS_OF_STORED_DATA = {
    "agent/bucket/client.py",
    "agent/decide/membership/initial_slot.py",
    "agent/model/arrivals.py",
    "agent/model/bucket/client_record.py",
    "agent/model/bucket/generation.py",
    "agent/model/bucket/notice.py",
    "agent/model/bucket/revival.py",
    "agent/model/bucket/snapshot.py",
    "agent/model/bucket/stored_hold.py",
    "agent/tls/certificate_sets.py",
    "agent/tls/signing.py",
}
"""What any release has stored must still open, so these files may say which release stored it."""

OLD_NAMES = "|".join(re.escape(each.name) for each in RELEASES if each != LAST_RELEASE)
OLD_RELEASE = re.compile(rf"(?<![\d.])({OLD_NAMES})(?!\.?\d)")
"""Matches the number of an older release, but not the same digits within an address, such as 10.0.1.0."""


def names_an_old_release(path: Path) -> bool:
    return OLD_RELEASE.search(path.read_text(encoding="utf-8")) is not None


def test_only_the_pages_on_upgrades_and_the_readers_of_stored_data_name_an_older_release() -> None:
    """Delete what serves only an older release's programs. A file that no longer names one leaves the lists."""
    files = [path for pattern in CHECKED for path in ROOT.glob(pattern)]
    naming = {str(path.relative_to(ROOT)) for path in files if names_an_old_release(path)}
    assert naming == ON_UPGRADES | READERS_OF_STORED_DATA
