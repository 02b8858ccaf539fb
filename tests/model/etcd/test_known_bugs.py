"""The release that is advised for each line is the first without a known bug."""

import pytest

from agent.model.etcd.known_bugs import bugs_of, fixed_release
from agent.model.etcd.versions import LINES, Minor, dotted, fatal_bug, panics_on_v2_requests


@pytest.mark.parametrize("line", [line.minor for line in LINES], ids=dotted)
def test_the_fixed_release_is_the_first_without_a_known_bug(line: Minor) -> None:
    fixed = fixed_release(line)
    assert not bugs_of(fixed)
    assert not fatal_bug(dotted(fixed))
    assert not panics_on_v2_requests(dotted(fixed))
    assert all(bugs_of((*line, patch)) for patch in range(fixed[2]))
