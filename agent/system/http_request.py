"""Makes one HTTP request, with limits on the response's size and duration."""

from collections.abc import Mapping
from time import perf_counter

import urllib3

from agent.model.limits import Limit
from agent.system.bounded_reads import PIECE_BYTES


def fetch(
    pool: urllib3.PoolManager,
    url: str,
    limit: Limit,
    seconds: float,
    *,
    method: str = "GET",
    headers: Mapping[str, str] | None = None,
) -> tuple[int, bytes]:
    """Return the status and body, without retry, redirect or decompression. Raise OverLimit or urllib3's HTTPError.

    `seconds` is both the idle timeout and the time limit for receiving the body.
    """
    answer = pool.request(
        method, url, headers=headers, timeout=seconds, retries=False, redirect=False, preload_content=False
    )
    end = perf_counter() + seconds
    body = bytearray()
    try:
        limit.check(answer.length_remaining or 0)
        while piece := answer.read1(PIECE_BYTES, decode_content=False):
            body += piece
            limit.check(len(body))
            if perf_counter() > end:
                raise urllib3.exceptions.TimeoutError("the answer did not end in time")
    finally:
        answer.close()  # closes the connection unless the end of the body has returned it to the pool
        answer.release_conn()

    return answer.status, bytes(body)
