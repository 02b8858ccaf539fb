"""Divides tests, mutants and chaos cases into shards. Pure."""

import argparse
import hashlib
import re
from collections.abc import Sequence
from dataclasses import dataclass

HELP = "run only this part of the cases"


@dataclass(frozen=True)
class Shard:
    """Part `number` of `count`, counted from 1."""

    number: int
    count: int

    @classmethod
    def parse(cls, text: str) -> Shard:
        found = re.fullmatch(r"([0-9]+)/([0-9]+)", text)
        if not (found and 1 <= int(found[1]) <= int(found[2])):
            raise argparse.ArgumentTypeError(
                f"{text!r} is no shard: write NUMBER/COUNT, from 1/16 to 16/16 for example"
            )
        return cls(int(found[1]), int(found[2]))

    def has(self, name: str) -> bool:
        """Return whether a hash of the name is in the shard. So a test keeps its shard when others come or go."""
        return int.from_bytes(hashlib.sha256(name.encode()).digest()) % self.count == self.number - 1

    def of(self, catalogue: Sequence) -> Sequence:
        """Return every nth entry. A hash would divide a short list unevenly, and miss whole subjects."""
        return catalogue[self.number - 1 :: self.count]


def add_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--shard", type=Shard.parse, default=Shard(1, 1), metavar="3/16", help=HELP)
