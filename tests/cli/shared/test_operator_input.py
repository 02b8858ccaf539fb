"""A refused duration gets advice that its option accepts."""

import argparse
import re

import pytest

from agent.cli.shared.operator_input import timeout_argument, wait_in_seconds
from agent.cli.tls.command import LIFETIME
from agent.settings.kinds import InvalidValue


@pytest.mark.parametrize(
    ("read", "text", "cause"),
    [
        (LIFETIME.read_text, "365", '365 has no unit: write "365s", "365m", "365h" or "365d"'),
        (LIFETIME.read_text, "7", '7 has no unit: write "7m", "7h" or "7d"'),
        (timeout_argument, "600", '600 has no unit: write "600s" or "600m"'),
        (timeout_argument, "1h30", '30 has no unit: write "1h30ms", "1h30s", "1h30m" or "1h30h"'),
        (timeout_argument, "9999999999", "9999999999 has no unit"),
        (timeout_argument, "0 5m", "0 has no unit"),
        (wait_in_seconds, "1y", "write a number of days"),
    ],
)
def test_the_cause_is_named_and_each_example_is_accepted(read, text, cause):
    with pytest.raises((InvalidValue, argparse.ArgumentTypeError)) as refused:
        read(text)
    assert str(refused.value).endswith(cause)
    for example in re.findall(r'"(.*?)"', str(refused.value)):
        read(example)


@pytest.mark.parametrize(("text", "seconds"), [("0", 0), ("0.5", 0.5), ("180", 180), ("3m", 180)])
def test_a_wait_may_lack_its_unit(text, seconds):
    assert wait_in_seconds(text) == seconds
