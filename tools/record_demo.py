"""Records `lab demo` as docs/demo.svg, for `make pictures`. Its arguments go to the demo.

The picture is still, so that a reader sees the whole run at once.
"""

import subprocess
import sys
import textwrap
from html import escape

from tests.kit.checkout import ROOT

COLUMNS, INDENT = 112, 22
CHARACTER_PX, LINE_PX, MARGIN_PX = 7.9, 19, 16
PLAIN, EVENT, RESULT = "#c4ccd6", "#ffc66d", "#7ee2a0"
COLOURS = {
    "EC2 terminates": EVENT,
    "is scaled": EVENT,
    "one cluster of": RESULT,
    "three voters again": RESULT,
    "are missing": RESULT,
    "acknowledged again": RESULT,
}


def record(command):
    """Return the lines that the command prints. Exits if the command fails."""
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode:
        sys.exit(f"{done.stdout}The demo failed, so the picture is unchanged.")
    return done.stdout.splitlines()


def coloured_rows(lines):
    """Yield each wrapped row with its colour, and an empty row before each event."""
    for line in lines:
        colour = next((colour for words, colour in COLOURS.items() if words in line), PLAIN)
        if colour == EVENT:
            yield "", PLAIN
        for row in textwrap.wrap(line, COLUMNS, subsequent_indent=" " * INDENT):
            yield row, colour


def picture(lines):
    """Return an SVG of a terminal that shows these lines."""
    rows = list(coloured_rows(lines))
    width, height = round(COLUMNS * CHARACTER_PX) + 2 * MARGIN_PX, len(rows) * LINE_PX + 2 * MARGIN_PX
    texts = "".join(
        f'<text x="{MARGIN_PX}" y="{MARGIN_PX + number * LINE_PX - 5}" fill="{colour}" xml:space="preserve">'
        f"{escape(row)}</text>\n"
        for number, (row, colour) in enumerate(rows, start=1)
        if row
    )
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" '
        'font-family="ui-monospace, monospace" font-size="13">\n'
        f'<rect width="100%" height="100%" rx="8" fill="#11151b"/>\n{texts}</svg>\n'
    )


if __name__ == "__main__":
    printed = record([sys.executable, "-m", "agent.cli", "lab", "demo", *sys.argv[1:]])
    (ROOT / "docs/demo.svg").write_text(picture(["$ make demo", *printed]), encoding="utf-8")
