"""The parser of stories. A story is a text file:

    The guarantee, in a sentence or two.

    (the project that violates it, and how)

    given …     the starting state
    when …      an event
    then …      an assertion

A step is one line, and an unknown line raises `Unread`. `verbs` defines the sentences. A sentence consists of words and
of slots for values, such as `{count}`.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from pathlib import Path

WORDS = ("given", "when", "then")
NUMBERS = ("no", "one", "two", "three", "four", "five", "six", "seven")
SECONDS = {"second": 1, "minute": 60, "hour": 3600, "day": 86400}


class Unread(Exception):
    """A story cannot be parsed. The message has the file, the line and the known alternatives."""


@dataclass(frozen=True)
class Step:
    where: str  # file and line
    word: str
    sentence: str


@dataclass(frozen=True)
class Story:
    name: str
    holds: str
    neighbour: str
    steps: tuple[Step, ...]


def read(path: Path) -> Story:
    heading, steps = "", []
    for number, line in enumerate(path.read_text().splitlines(), start=1):
        word, _, sentence = line.partition(" ")
        if word in WORDS:
            steps.append(Step(f"{path.name}:{number}", word, sentence.strip()))
        elif steps and line:
            raise Unread(f"{path.name}:{number}: a step begins with {', '.join(WORDS)}; here is: {line}")
        else:
            heading += f"{line}\n"
    found = re.fullmatch(r"(.+?)\s*\n\n\((.+)\)\s*", heading, re.DOTALL)
    if found is None:
        raise Unread(f"{path.name}:1: a story begins with a guarantee, and then (the project that violates it)")
    if not steps or steps[-1].word != "then":
        raise Unread(f"{path.name}: a story ends with a then")
    return Story(path.stem, found[1], found[2], tuple(steps))


# ---- sentences


def _number(text: str) -> int:
    return NUMBERS.index(text) if text in NUMBERS else int(text)


def _seconds(text: str) -> float:
    amount, unit = text.split()
    return _number(amount) * SECONDS[unit.removesuffix("s")]


_NUMBER = rf"(?:{'|'.join(NUMBERS)}|\d+)"
_INSTANCES = r"(?:a|one|two|three|four|the|it|they|them|all)\b[a-z ]*?"

SLOTS: dict[str, tuple[str, Callable[[str], object]]] = {
    "count": (_NUMBER, _number),
    "generation": (_NUMBER, _number),
    "time": (rf"{_NUMBER} (?:{'|'.join(SECONDS)})s?", _seconds),
    "who": (_INSTANCES, str),
    "service": (r"S3|EC2|IMDS|etcd", str.lower),
    "quote": (r'"[^"]+"', lambda text: text.strip('"')),
}


class Vocabulary:
    """Sentences and their functions. `(this|that)` matches either word; slots become keyword arguments."""

    def __init__(self) -> None:
        self.known: dict[str, tuple[re.Pattern[str], Callable[..., None]]] = {}

    def means[Meaning: Callable[..., None]](self, sentence: str) -> Callable[[Meaning], Meaning]:
        pattern = sentence.replace("(", "(?:")
        for slot, (shape, _) in SLOTS.items():
            pattern = pattern.replace(f"{{{slot}}}", f"(?P<{slot}>{shape})")

        def keep(meaning: Meaning) -> Meaning:
            self.known[sentence] = re.compile(pattern), meaning
            return meaning

        return keep

    def understand(self, step: Step) -> Callable[..., None]:
        """Return the step's function, which takes the stage."""
        for pattern, meaning in self.known.values():
            found = pattern.fullmatch(step.sentence)
            if found is not None:
                values = {slot: SLOTS[slot][1](text) for slot, text in found.groupdict().items() if text}
                return partial(meaning, **values)
        known = "\n".join(f"  {step.word} {each}" for each in sorted(self.known))
        raise Unread(f"{step.where}: unknown sentence: {step.word} {step.sentence}\nknown:\n{known}")
