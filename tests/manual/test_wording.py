"""The code, the pages and the help texts name components, not people, and use the trade's words."""

import ast
import re

from tests.kit.checkout import ROOT

PERSON_WORDS = re.compile("whoever|nobody|somebody|whom|everybody", re.IGNORECASE)
CHECKED = (
    "agent/**/*.py",
    "agent/**/*.proto",
    "docs/**/*",
    "*.md",
    "contributing/*.md",
    "tests/*.md",
    "tools/bench/*.md",
)
RETIRED_WORDS = re.compile(
    r"(?<![\w-])((?<!certificate\s)authorit(y|ies)|(un)?sound|anew|in turn|living|mend(s|ed)?|founde(d|rs?)"
    r"|passed over|scratch etcd|hand(s|ing)? over (the|its) (lead|leadership|volume)"
    r"|(second|only|older|outdated) cop(y|ies))(?![\w-])",
    re.IGNORECASE,
)


def test_no_person_word_stands_for_a_component() -> None:
    """Write agent, member, instance, voter, snapshot, client or operator instead. The help texts are in agent/."""
    files = [path for pattern in CHECKED for path in ROOT.glob(pattern) if path.is_file()]
    assert ROOT / "agent/cli/main.py" in files
    found = [
        f"{path.relative_to(ROOT)}:{number}: {line.strip()}"
        for path in files
        for number, line in enumerate(path.read_text(encoding="utf-8", errors="replace").splitlines(), start=1)
        if PERSON_WORDS.search(line)
    ]
    assert found == []


def test_no_message_has_a_retired_word() -> None:
    """docs/get-started/concepts.md has the words to use. A string without a space is a name, which must not change."""
    found = []
    for path in (*ROOT.glob("agent/**/*.py"), *ROOT.glob("lab/**/*.py")):
        nodes = list(ast.walk(ast.parse(path.read_text(encoding="utf-8"))))
        docstrings = {each.value for each in nodes if isinstance(each, ast.Expr)}
        found += [
            f"{path.relative_to(ROOT)}:{each.lineno}: {word[0]}"
            for each in nodes
            if isinstance(each, ast.Constant) and isinstance(each.value, str) and each not in docstrings
            if " " in each.value and (word := RETIRED_WORDS.search(each.value))
        ]
    assert found == []
