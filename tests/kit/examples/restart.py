"""Examples of an operator's request to restart etcd."""

from agent.model.bucket.restart_request import RestartRequest
from tests.kit.examples.cluster import NONCE, Example


def asked_to_restart(example: Example) -> Example:
    """The request names the running etcd, and its flags have passed their trial."""
    return example.seeing(restart=RestartRequest(example.observed.process_name, "ada@home", NONCE), obstacle=None)
