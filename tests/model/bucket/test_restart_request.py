"""The request for a restart: when it is in force."""

import pytest

from agent.model.bucket.restart_request import WITHDRAWN, RestartRequest

REQUEST = RestartRequest("i-a/boot/42", "ada@home", "nonce")


def test_a_request_lapses_after_30_seconds():
    assert [RestartRequest.in_force(REQUEST.to_json(), age) for age in (0, 30, 31)] == [REQUEST, REQUEST, None]


@pytest.mark.parametrize("text", [WITHDRAWN, "", "[]", '{"process": "i-a/boot/42"}'])
def test_a_withdrawn_or_invalid_document_is_no_request(text):
    assert RestartRequest.in_force(text, 0) is None
