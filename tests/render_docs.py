"""Writes the table of rules into docs/how-it-decides.md: `python -m tests.render_docs`.

tests/decide/test_table.py fails if the page differs from the table in the code.
"""

from __future__ import annotations

import inspect
from pathlib import Path

from agent.decide import RULES

PAGE = Path(__file__).parent.parent / "docs" / "how-it-decides.md"
BEGIN, END = "<!-- rules: written by python -m tests.render_docs -->", "<!-- end of rules -->"


def table() -> str:
    """Return the rules in order, each with its name, module and the first line of its docstring."""
    lines = ["| | rule | module | what it does |", "|--:|---|---|---|"]
    for position, rule in enumerate(RULES, start=1):
        doc = inspect.getdoc(rule.judge) or ""
        module = rule.judge.__module__.removeprefix("agent.decide.")
        lines.append(f"| {position} | `{rule.name}` | {module} | {doc.splitlines()[0] if doc else ''} |")
    return "\n".join(lines)


def rendered(page: str) -> str:
    """Return the page with the current table between its markers."""
    before, _, rest = page.partition(BEGIN)
    _, _, after = rest.partition(END)
    return f"{before}{BEGIN}\n{table()}\n{END}{after}"


if __name__ == "__main__":
    PAGE.write_text(rendered(PAGE.read_text(encoding="utf-8")), encoding="utf-8")
