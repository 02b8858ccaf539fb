"""The workflows run every suite, and a suite that lacks a tool says how to get it."""

import re
import shutil
import subprocess

import yaml

from tests.kit.checkout import ROOT
from tools.suites import plan


def jobs_of(workflow):
    return yaml.safe_load((ROOT / f".github/workflows/{workflow}.yml").read_text())["jobs"]


def test_the_night_runs_each_suite_and_each_shard():
    jobs = [jobs_of("nightly")[name] for name in ("suite", "seeds")]
    assert sorted(suite for job in jobs for suite in job["strategy"]["matrix"]["suite"]) == sorted(plan.night(""))
    assert all(job["with"]["command"].endswith("make everything SUITES=${{ matrix.suite }}") for job in jobs)


def test_the_random_walks_run_every_night():
    job = jobs_of("nightly")["seeds"]
    assert job["strategy"]["matrix"]["suite"] == [*plan.RANDOM_WALKS]
    assert job.keys().isdisjoint({"if", "needs"})


def test_a_release_is_published_only_after_ci_and_each_suite_of_its_check():
    jobs = jobs_of("release")
    assert jobs["suite"]["strategy"]["matrix"]["suite"] == [*plan.release_check("")]
    assert jobs["suite"]["with"]["command"].endswith("make release-check SUITES=${{ matrix.suite }}")
    assert jobs["test"] == jobs_of("push")["test"]
    assert {*jobs["publish"]["needs"]} == jobs.keys() - {"publish"}


def test_each_foreign_action_is_pinned_by_commit():
    """A tag can be moved to other code, which would then run with the workflow's token."""
    text = "".join(path.read_text() for path in (ROOT / ".github/workflows").glob("*.yml"))
    foreign = re.findall(r"uses: (?!\./)(.*)", text)
    assert foreign
    assert [action for action in foreign if not re.fullmatch(r"\S+@[0-9a-f]{40} # v[\d.]+", action)] == []


def test_a_suite_without_its_tools_fails_and_names_each(tmp_path):
    for folder in ("bin", "tools"):
        (tmp_path / folder).mkdir()
    for program in ("bash", "cat", "dirname", "id", "sort", "tr"):
        (tmp_path / "bin" / program).symlink_to(shutil.which(program))
    command = [shutil.copy(ROOT / "tools/prerequisites", tmp_path / "tools"), "check", "terraform"]
    done = subprocess.run(command, env={"PATH": str(tmp_path / "bin")}, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert "curl: apt-get install curl" in done.stderr
    assert "terraform: put it on PATH, or install micromamba" in done.stderr
