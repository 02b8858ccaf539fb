"""Names the operator in the records that commands write."""

import getpass
import os
import socket
from functools import partial

from agent.model.faults import CallError
from agent.model.observation import OPERATOR
from agent.system.threads import on_a_thread
lazy from agent.wiring.clients import Wiring

STS_WITHIN_SECONDS = 3.0
"""A network without a route to STS must not hold up a recovery."""


def whoami() -> str:
    """Return `user@host`. A user without a name, as in some containers, is given by its UID."""
    try:
        user = getpass.getuser()
    except KeyError, OSError:
        user = str(os.getuid())
    return f"{user}@{socket.gethostname()}"


def caller(clients: Wiring, within_seconds: float = STS_WITHIN_SECONDS) -> str:
    """Return the best name for the operator. That is the first of these which applies:

    - The ARN of the operator's own AWS credentials.
    - `user@host on INSTANCE`, if the command uses an instance's role, whose ARN names no person.
    - `user@host`, also if AWS fails or does not answer in time.
    """
    try:
        return on_a_thread(partial(_by_credentials, clients)).result(within_seconds)
    except CallError, TimeoutError:
        return whoami()


def _by_credentials(clients: Wiring) -> str:
    if arn := clients.persons_arn():  # "" for the instance role
        return arn
    return whoami() if clients.me is OPERATOR else f"{whoami()} on {clients.me.instance}"
