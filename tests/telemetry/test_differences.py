"""The log says once that a member differs, and once that this has ended."""

import logging

from agent.telemetry.differences import DifferenceLog
from tests.kit.examples.cluster import C, a_healthy_three
from tests.kit.examples.differences import differing


def test_a_difference_is_two_lines_however_long_it_lasts(caplog):
    caplog.set_level(logging.INFO, "agent")
    found, log = differing(a_healthy_three(), C).memory.cluster.differing, DifferenceLog()
    for each in ({}, found, found, {}, {}):
        log.log_changes(each)
    assert [each.levelname for each in caplog.records] == ["WARNING", "INFO"]
