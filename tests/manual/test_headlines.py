"""The figures that several pages quote for the README's cluster agree with their source."""

import inspect
import re
from datetime import timedelta

import pytest

from agent.model.bucket.retention import kept_bases, kept_for
from agent.model.bucket.snapshot import ListedSnapshot, SnapshotName
from agent.model.policy import Policy
from tests.kit.examples.cluster import NOW, A, record
from tests.kit.manual.pages import PAGES
from tests.kit.production_example import agent_settings, module_variable
from tools.aws_check import prices
from tools.aws_check.__main__ import HOURS, consents


def text(page):
    return PAGES[page].read_text(encoding="utf-8")


def row(page, first_cell, below=""):
    """Return the figures in the first row of a table that begins with this cell."""
    rest = text(page)[text(page).index(below) :]
    cells = re.search(rf"^[| ]+{re.escape(first_cell)} \|(.*)", rest, re.MULTILINE)[1]
    return [float(each) for each in re.findall(r"\d[\d.]*", cells)]


def test_the_readmes_table_has_the_modelled_times():
    replaced = row("benchmarks.md", "one, until three voters")[0]
    two, three = (row("benchmarks.md", f"{lost}, until clients write") for lost in ("two", "all"))
    with_a_quicker_group = float(re.search(r"replacements' boot, and takes up to ([\d.]+)", text("benchmarks.md"))[1])
    modelled = {
        "One is terminated": [replaced],
        "Two are terminated": [two[0], with_a_quicker_group],
        "All are terminated": [three[0]],
        "Two or all are stopped, or hang": [two[1], three[1], two[2], three[2]],
    }
    for failure, minutes in modelled.items():
        assert row("README.md", failure) == [round(each) for each in minutes]


def test_the_deadlines_for_hung_instances_are_those_of_the_examples_grace():
    grace = agent_settings()["autoscaling"]["hung_grace"]
    irreversible, deleted = row("benchmarks.md", grace, below="## Time to save a hung instance")
    assert f"within {round(irreversible)} minutes of the hang" in text("hung.md")
    assert f"booted within {int(deleted)} minutes of the hang" in text("hung.md")


def test_the_deadline_for_stopped_instances_is_the_hooks_timeout():
    deleted = int(module_variable("leave_timeout_s")) // 60
    assert f"booted within {deleted} minutes of the stop" in text("hung.md")


def reach(now):
    """Return the ages of the oldest point in time and of the oldest snapshot, if clients always write."""
    policy = Policy(cluster="prod")
    ages = [each * policy.snapshot_interval for each in range(timedelta(days=10) // policy.snapshot_interval)]
    names = {age: SnapshotName(1, len(ages) - number, now - age) for number, age in enumerate(ages)}
    listed = [ListedSnapshot(name, age.total_seconds(), 100, True, False) for age, name in names.items()]
    oldest = kept_bases(listed, policy)[0], min(kept_for(listed, record(A), policy))
    return [now - name.taken_at for name in oldest]


def test_the_backups_reach_as_far_as_the_pages_say():
    """The reach is shortest with a day's first snapshot, and longest with its last."""
    first, last = (reach(NOW.replace(hour=hour, minute=minute)) for hour, minute in ((0, 0), (23, 59)))
    assert [each[0].days for each in (first, last)] == [5, 5]
    days = [each[1].days for each in (first, last)]

    assert f"The oldest snapshot is {days[0]} to {days[1]} days old" in text("backups.md")
    for page in ("backups.md", "README.md"):
        assert "the last five days" in text(page)


@pytest.mark.parametrize("page", ["README.md", "costs.md"])
def test_the_price_is_the_examples(page):
    (fixed,) = row("costs.md", "**together**")
    assert f"about ${round(fixed, -1):.0f} a month" in text(page)


def test_the_readme_has_the_time_and_the_price_that_the_check_on_aws_announces():
    (duration,) = re.findall(r"it takes (\w+ to \w+ hours)", inspect.getsource(consents))
    price = f"about ${round(prices.total(hours=HOURS), 1):.2f}"
    assert f"{duration}, and costs {price} " in text("aws-check.md")
    assert f"in {duration} and for {price}." in text("README.md")


def test_the_readme_grows_no_longer():
    """To add something, cut something else. The details belong in the manual."""
    assert len(text("README.md").split()) <= 880
    assert len(text("README.md").splitlines()) <= 110
