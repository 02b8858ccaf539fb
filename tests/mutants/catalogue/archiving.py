"""Snapshots that S3 has archived."""

from __future__ import annotations

from tests.mutants.mutant import Change, Mutant

BY_VALUES = ("tests/decide/test_archiving.py",)

ARCHIVING = (
    Mutant(
        "an-archived-snapshot-is-passed-over",
        "recovery takes an older snapshot by itself, and what was written since that one is lost",
        "no_older_one_is_taken",
        BY_VALUES,
        (
            Change(
                "decide/recovery/source.py",
                "usable = (each for each in standing(listed) if is_of_its_past(each.name, record))",
                "usable = (e for e in listed if e.usable and not e.archived and is_of_its_past(e.name, record))",
            ),
        ),
    ),
    Mutant(
        "an-archived-manifest-is-not-waited-for",
        "nobody is told why recovery does not go on",
        "both_objects_are_named",
        BY_VALUES,
        (
            Change(
                "decide/recovery/recovering.py",
                "archived is not None and archived.manifest_archived",
                "archived is None",
            ),
        ),
    ),
    Mutant(
        "an-archived-snapshot-is-as-good-as-a-new-one",
        "a quiet cluster that loses its disks waits hours for S3",
        "followed_by_a_new_one",
        BY_VALUES,
        (Change("decide/upkeep/snapshots.py", "    if newest.archived:\n        return False\n", ""),),
    ),
    Mutant(
        "only-archived-snapshots-are-kept",
        "the last snapshot that can be read at once is deleted behind newer ones that cannot",
        "newest_that_can_be_read",
        ("tests/model/test_retention.py",),
        (Change("model/retention.py", "    if readable is not None:\n", "    if readable is None:\n"),),
    ),
)
