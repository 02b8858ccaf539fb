"""Places each test in one tier and one suite, by its kind. Pure. tests/README.md has these rules as a table."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from enum import Enum, IntEnum, auto

SUITES = ("scenarios", "features", "versions", "terraform", "delivery", "clients", "checkout", "arm64")

CLIENTS = ("aws", "bucket", "etcd")
"""The folders whose files each give one contract to `make test`."""
TOOLS = ("chaos", "clients", "delivery", "lab", "suites")
"""The folders that test the project's tools and packaging."""


class Tier(IntEnum):
    """When a test runs, from often to seldom."""

    CHANGE = auto()  # make test
    PUSH = auto()  # .ci/run
    RELEASE = auto()  # make release-check
    NIGHT = auto()  # make everything

    @classmethod
    def parse(cls, name: str) -> Tier:
        known = {each.name.lower(): each for each in cls}
        if name not in known:
            raise ValueError(f"{name!r} is no tier; there are {', '.join(known)}")
        return known[name]


class Kind(Enum):
    VALUES = auto()
    SIMULATION = auto()
    CLIENT_CONTRACT = auto()
    COSTLY = auto()  # takes seconds, or needs more than Python and one etcd
    FEATURE = auto()
    OTHER_SYSTEM = auto()  # the lab's own tests, Terraform, the booted image, real clients


USUAL = {
    Kind.VALUES: Tier.CHANGE,
    Kind.SIMULATION: Tier.RELEASE,
    Kind.CLIENT_CONTRACT: Tier.PUSH,
    Kind.COSTLY: Tier.PUSH,
    Kind.FEATURE: Tier.NIGHT,
    Kind.OTHER_SYSTEM: Tier.NIGHT,
}
ONE_OF_EACH_FILE = {Kind.SIMULATION: Tier.CHANGE, Kind.CLIENT_CONTRACT: Tier.CHANGE, Kind.FEATURE: Tier.RELEASE}


@dataclass(frozen=True)
class Case:
    """One test function with one set of parameters."""

    file: str
    function: str
    marks: Collection[str] = ()
    arguments: Collection[str] = ()
    """The names of its fixtures and parameters."""
    asks_for: Tier | None = None
    """The least frequent tier that a mark names."""

    @property
    def folder(self) -> str:
        return self.file.removeprefix("tests/").partition("/")[0]


def kind_of(case: Case) -> Kind:
    if "lab" in case.marks and case.folder == "end_to_end":
        return Kind.FEATURE
    if {"lab", "delivery", "clients"} & {*case.marks}:
        return Kind.OTHER_SYSTEM
    needs_more = {"root", "skipif"} & {*case.marks} or "release" in case.arguments  # a release needs git's history
    if needs_more or "hypothesis" in case.marks or case.folder in ("properties", *TOOLS):
        return Kind.COSTLY
    if "etcd" in case.marks or "moto_port" in case.arguments:
        return Kind.CLIENT_CONTRACT if case.folder in CLIENTS else Kind.COSTLY
    return Kind.SIMULATION if case.folder in ("simulation", "stories") else Kind.VALUES


def tiers_of(cases: Sequence[Case], named_by_mutants: Collection[str] = ()) -> list[Tier]:
    """Return the tier of each of one file's cases, which are in the file's order. Mutants name files and functions."""
    kinds = [kind_of(each) for each in cases]
    tiers = [each.asks_for or USUAL[kind] for each, kind in zip(cases, kinds, strict=True)]

    for kind, tier in ONE_OF_EACH_FILE.items():
        alike = [at for at, each in enumerate(kinds) if each is kind]
        unmarked = [at for at in alike if cases[at].asks_for is None]
        if unmarked and all(tiers[at] > tier for at in alike):
            tiers[unmarked[0]] = tier

    for at, each in enumerate(cases):
        if each.asks_for is None and (each.file in named_by_mutants or each.function in named_by_mutants):
            tiers[at] = min(tiers[at], Tier.PUSH)
    return tiers


def suite_of(case: Case) -> str:
    """Return the part of the release check, or of the night, that runs a test of its tier."""
    if "clients" in case.marks:
        return "clients"
    if "delivery" in case.marks:
        by_terraform = case.file.startswith(("tests/delivery/test_terraform", "tests/delivery/test_aws"))
        return "terraform" if by_terraform else "delivery"
    if case.file == "tests/delivery/test_checkout.py":  # it builds and benchmarks: too long to be drawn for a release
        return "checkout"
    if case.folder == "arm64":
        return "arm64"
    if "lab" not in case.marks:
        return "scenarios"
    compares_versions = "release" in case.arguments or "every_line" in case.marks
    return "versions" if compares_versions or case.file.endswith(("_upgrade.py", "_whole_life.py")) else "features"
