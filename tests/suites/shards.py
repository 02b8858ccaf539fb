"""Divides tests into shards by a hash of their names, so that a test keeps its shard when others come or go. Pure."""

from __future__ import annotations

import argparse
import hashlib
import re
from dataclasses import dataclass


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
        return int.from_bytes(hashlib.sha256(name.encode()).digest()) % self.count == self.number - 1
