"""Prints a line of a summary in the colour of its tone."""

from agent.cli.shared.console import Colour, print_in
from agent.summary.wording import Text, Tone

COLOURS = {Tone.PLAIN: None, Tone.GOOD: Colour.GREEN, Tone.WARNING: Colour.YELLOW, Tone.BAD: Colour.RED}


def print_text(line: Text) -> None:
    print_in(COLOURS[line.tone], line.text)
