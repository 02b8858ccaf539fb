"""The pages describe every benchmark, and a test can run its commands at small sizes."""

import re

from tests.kit.checkout import ROOT
from tests.kit.manual.small_benchmarks import SMALL_BENCHMARKS
from tools.bench.report import IN_THE_MANUAL, document_of

PROGRAM = (ROOT / "tools/bench/__main__.py").read_text()
MARK = re.compile(r"<!-- (\S+): made by make bench -->\n## ")
NOT_SIZES = {"BENCH_KEYS_COMMANDS", "BENCH_PEER"}


def test_each_benchmark_has_a_small_size() -> None:
    assert set(re.findall(r"BENCH_[A-Z_]+", PROGRAM)) - NOT_SIZES == set(SMALL_BENCHMARKS)


def test_the_readme_describes_each_benchmark() -> None:
    names = re.findall(r'"(\S+)": lambda', PROGRAM)
    described = re.findall(r"^\| `(\S+)` \|", (ROOT / "tools/bench/README.md").read_text(), re.MULTILINE)
    assert names
    assert described == names


def test_the_manual_has_the_tables_that_a_run_rewrites_and_no_other() -> None:
    assert tuple(MARK.findall(document_of("outages").read_text())) == IN_THE_MANUAL
