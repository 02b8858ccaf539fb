"""The revision bump of a restore."""

from tools.mutants.mutant import Mutant, replaces, returns

TESTS = "tests/decide/recovery/test_revisions.py"

MUTANTS = (
    Mutant(
        "the-bump-is-one-step",
        "A generation from an older source begins below its predecessor, and watchers get no event and no error.",
        TESTS,
        replaces("revision_bump", "highest - source_revision", "0"),
        returns("begins_above_known_revisions", "True"),
    ),
    Mutant(
        "unread-records-have-no-revisions",
        "A generation that was lost before its first snapshot is overlooked, and its revisions are repeated.",
        TESTS,
        returns("_awaits_earlier_records", "False"),
    ),
    Mutant(
        "a-generation-without-a-trace-had-no-bump",
        "A generation whose record is denied, and that has no snapshot, may have served the new one's revisions.",
        TESTS,
        replaces("revision_bump", "1 + untraced", "1"),
    ),
)
