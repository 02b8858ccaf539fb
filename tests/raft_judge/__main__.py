"""Judges the agent's reading of etcd's files on a range of seeds. Exits with 1 if it finds anything."""

import argparse
import json
import sys
from collections import Counter
from dataclasses import asdict
from importlib import import_module

from tests.raft_judge.judge import judge


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.raft_judge", description=__doc__)
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--seeds", type=int, default=1, help="how many")
    parser.add_argument("--released", action="store_true", help="the `agent` in this folder is 0.3.0 or 0.4.0")
    parser.add_argument("--json", action="store_true", help="print each finding as JSON")
    arguments = parser.parse_args()
    rescues = import_module("tests.raft_judge.released_rescues" if arguments.released else "tests.raft_judge.rescues")

    seeds = range(arguments.first, arguments.first + arguments.seeds)
    counts = Counter[str]()
    failed = 0
    for seed in seeds:
        verdict = judge(seed, rescues.RESCUES)
        counts += verdict.counts
        failed += bool(verdict.findings)
        for finding in verdict.findings:
            print(json.dumps(asdict(finding)) if arguments.json else finding, flush=True)
    for what, count in sorted(counts.items()):
        print(f"{count:8} {what}", file=sys.stderr)
    print(f"{failed} of the seeds {seeds.start} to {seeds.stop - 1} have a finding", file=sys.stderr)
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
