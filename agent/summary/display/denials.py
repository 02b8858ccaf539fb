"""Gives the advice for a denial by AWS once on a screen.

One policy denies the calls of several agents, or several calls of one. Each error then has the same long advice.
"""

from agent.model.arrivals import denial_in


class Denials:
    """The denials that one screen has shown so far."""

    def __init__(self) -> None:
        self._advised = set[str]()

    def shortened(self, text: str) -> str:
        """Return the screen's next text, with a reference in place of a denial whose advice has shown already."""
        if (denial := denial_in(text)) is None:
            return text
        advice, with_error = denial
        is_repeated = advice in self._advised
        self._advised.add(advice)
        return text.replace(with_error, "see the advice above") if is_repeated else text
