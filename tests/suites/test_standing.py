"""Which cases run again, and what the table says."""

import subprocess

from tools.suites.results import Kind, Results, Row, this_commit
from tools.suites.standing import is_outdated, report, standing_of


def begin(commit="a", at=0):
    return Row(Kind.BEGIN, commit, at)


def case(name, passed=True, commit="a", at=0):
    return Row(Kind.CASE, commit, at, passed, name)


def end(passed=True, commit="a", at=0):
    return Row(Kind.END, commit, at, passed)


def said(*rows):
    return [" ".join(line.split()) for line in report({"long": standing_of(rows)}) if line]


def test_a_failed_case_is_due_only_on_another_commit(tmp_path):
    file = tmp_path / "new" / "long.jsonl"
    Results(file, "a").note("green", passed=True)
    Results(file, "a").note("red", passed=False)
    due = {commit: [*filter(Results(file, commit).is_due, ("green", "red", "new"))] for commit in "ab"}
    assert due == {"a": ["new"], "b": ["red", "new"]}


def test_half_a_line_of_a_killed_run_costs_no_other_result(tmp_path):
    file = tmp_path / "long.jsonl"
    for name in ("first", "cut off"):
        Results(file, "a").note(name, passed=True)
    file.write_text(file.read_text()[:-5])
    Results(file, "a").note("later", passed=True)
    assert [each.case for each in Results(file, "a").rows()] == ["first", "later"]


def test_the_time_between_two_runs_does_not_count():
    rows = (begin(at=0), case("one", at=120), begin("b", 9000), case("two", True, "b", 9060), end(True, "b", 9180))
    assert said(*rows) == ["suite commit passed failed minutes", "long a..b 2 0 5 ok"]


def test_a_failure_stands_although_the_next_run_leaves_its_case_out():
    rows = (begin(), case("red", False), case("green"), end(False), begin(), end())
    assert not standing_of(rows).has_passed
    assert (said(*rows)[0], said(*rows)[-1]) == ("long: FAILED: red", "long a 1 1 0 FAILED")


def test_a_case_that_passed_only_later_is_named_and_one_that_is_gone_does_not_count():
    first = (begin(), case("fixed", False), case("renamed", False), end(False))
    rows = (*first, begin("b"), case("fixed", commit="b"), end(commit="b"))
    assert (said(*rows)[0], said(*rows)[-1]) == ("long: passed only on a later commit: fixed", "long a..b 1 0 0 ok")
    assert standing_of(rows[:-1]).failed == ("renamed",)


def test_a_suite_has_not_passed_if_it_was_stopped_lacked_a_tool_or_ran_nothing():
    for rows in ((), (begin(), case("green")), (begin(), end(False)), (begin(), end())):
        assert not standing_of(rows).has_passed
        assert said(*rows)[-1].endswith("not finished") or said(*rows)[0].startswith("long: FAILED outside its cases")


def test_a_crash_is_still_named_after_a_run_that_passed():
    crashed = (begin(), case("green"), end(False))
    assert said(*crashed, begin(), end())[0] == "long: runs that failed outside its cases: 1"


def test_each_uncommitted_state_is_a_commit_of_its_own(tmp_path):
    (tmp_path / "code").write_text("first")
    for words in (["init"], ["add", "code"], ["-c", "user.name=t", "-c", "user.email=t@t", "commit", "-m", "first"]):
        subprocess.run(["git", *words], cwd=tmp_path, capture_output=True, check=True)
    names = []
    for text in ("first", "second", "third", "first"):
        (tmp_path / "code").write_text(text)
        names.append(this_commit(tmp_path))
    assert (len(set(names)), names[0]) == (3, names[-1])


def test_only_a_whole_green_run_of_another_commit_is_outdated():
    green, red = (standing_of((begin(), case("one", passed), end(passed))) for passed in (True, False))
    assert is_outdated({"long": green, "chaos": green}, "b")
    assert not is_outdated({"long": green, "chaos": green}, "a")
    assert not is_outdated({"long": green, "chaos": red}, "b")
    assert not is_outdated({"long": green, "chaos": standing_of(())}, "b")
