"""The table in README.md agrees with the stories and the tests."""

import re
from pathlib import Path

HERE = Path(__file__).parent
STORIES = {path.name for path in HERE.glob("*.txt")}


def test_the_table_names_every_story_and_tests_that_exist() -> None:
    proofs = [re.findall(r"`([^`\s]+\.(?:txt|py::\w+))`", line) for line in table()]
    assert all(proofs), "a line without a proof"
    named = {each for line in proofs for each in line}
    assert {each for each in named if each.endswith(".txt")} == STORIES
    for each in sorted(named - STORIES):
        path, test = each.split("::")
        assert f"def {test}(" in (HERE.parent / path).read_text(), each


def table() -> list[str]:
    lines = [line for line in (HERE / "README.md").read_text().splitlines() if line.startswith("|")]
    return lines[2:]
