"""Runs `recover` on fakes, with an operator who confirms by flags or at a terminal."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Any

from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.recover.procedure import recover
from agent.cli.recover.request import Operator, Request
from agent.model.bucket.generation import GenerationRecord
from agent.model.observation import Me
from tests.kit.examples.cluster import D, a_snapshot, manifest, me, snapshot_name
from tests.kit.fakes import FakeBucket, FakeStore

NAME, OLDER = snapshot_name(), snapshot_name(700, minutes_ago=64)
FILE_IN_S3 = "s3://backups/prod.db"


@dataclass
class Desk:
    """Runs `recover` on fakes. Each read returns the next recovery report in `looks`, and the last one repeats."""

    looks: list[RecoveryReport]
    bucket: FakeBucket = field(default_factory=lambda: FakeBucket(manifests={NAME: manifest(), OLDER: manifest(OLDER)}))
    store: FakeStore = field(default_factory=FakeStore)
    here: Me = field(default_factory=lambda: me(D))
    tool_bumps: bool = True

    def inquire(self) -> RecoveryReport:
        case = self.looks.pop(0) if len(self.looks) > 1 else self.looks[0]
        return replace(case, listed=(*case.listed, *(a_snapshot(each.name) for each in self.store.committed)))

    def recover(self, operator: Operator | None = None, **request: Any) -> int:
        clients = Clients(self.bucket, self.here)
        return recover(clients, self.store, self.inquire, lambda: self.tool_bumps, Request(**request), operator or SURE)

    @property
    def record(self) -> GenerationRecord:
        (found,) = self.bucket.written
        assert isinstance(found, GenerationRecord)
        return found


@dataclass
class Clients:
    """The clients that `recover` uses directly."""

    bucket: FakeBucket
    me: Me


@dataclass
class Typing:
    """A terminal at which the operator types `words`. It records the prompts."""

    words: str
    asked: list[str] = field(default_factory=list)

    def __call__(self, prompt: str) -> str:
        self.asked.append(prompt)
        return self.words


SURE = Operator("alice@desk", None, yes=True)
CERTAIN = replace(SURE, replace_living=True)


def typing(words: str) -> Operator:
    return Operator("alice@desk", Typing(words))
