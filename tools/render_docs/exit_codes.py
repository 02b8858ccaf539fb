"""The page of exit codes."""

import re
from collections.abc import Iterator

from agent.cli.shared.exit_codes import MEANINGS
from agent.cli.status.command import CHECK_EXITS
from tools.render_docs.commands import entries
from tools.render_docs.markup import inline, table

SCRIPTS = """\
With `--json`, a command that reports its steps in sentences prints them on standard error, and one object with `ok` on
standard output. A script should go by the exit code, because standard output may be empty after a failure."""

VERDICTS = """\
`status --check` gives the [verdict](../tasks/status.md) as its exit code. Without `--check`, the code is 0 whenever
an agent answers. If the local agent is down, it is 1 either way."""


def page() -> Iterator[str]:
    yield from ("# Exit codes", SCRIPTS)
    yield table(("code", "meaning"), ((str(code), inline(text)) for code, text in sorted(MEANINGS.items())))
    yield from ("## The cluster's health", VERDICTS)
    yield table(
        ("code", "verdict"), ((str(code), health.value.replace("-", " ")) for health, code in CHECK_EXITS.items())
    )
    own = (each for each in entries() if re.search(r"exit\s+code|exits\s+with", each.description, re.IGNORECASE))
    links = ", ".join(f"[`{each.name}`](commands.md{each.anchor})" for each in own)
    yield from ("## What counts as a failure", f"These commands say in their entries when they fail: {links}.")
