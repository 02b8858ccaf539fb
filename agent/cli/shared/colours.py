"""Prints a line of a summary as a terminal should show it: in the colour of its tone, and wrapped if it is prose."""

from agent.cli.shared.console import Colour, print_in, terminal_width
from agent.summary.wording import Text, Tone
from agent.system.layout import wrapped

COLOURS = {Tone.PLAIN: None, Tone.GOOD: Colour.GREEN, Tone.WARNING: Colour.YELLOW, Tone.BAD: Colour.RED}


def print_text(line: Text) -> None:
    # A script reads piped output line by line, such as the verdict by `head -1`. So only a terminal gets wraps.
    width = terminal_width()
    is_prose = line.wraps and not line.is_script
    pieces = wrapped(line.text, width, line.indent) if width is not None and is_prose else [line.text]
    for piece in pieces:
        print_in(COLOURS[line.tone], piece)
