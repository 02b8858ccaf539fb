"""Keeps an etcdctl that is told to log in from running as the administrator.

With TLS, etcdctl needs a certificate to connect at all, so the command `etcdctl` adds the administrator's. But etcd's
client skips a login whose name or password is empty, and etcd then takes the user from that certificate. An operator
who wants to test a user's permissions would then act as root.
"""

import getpass
import os
from collections.abc import Callable, Mapping
from dataclasses import replace

from agent.model.etcd.etcdctl_line import NAMES_A_LOGIN, EtcdctlLine, variable_of
from agent.model.faults import Refused
from agent.model.known import UnknownReason

STDIN = 0
NO_LOGIN = (
    "etcdctl was not run: it skips a login without a name or a password, and would act as the administrator. Give "
    "--user both. For a user without a password, pass its certificate with --cert and --key instead"
)


def _ask_for_password() -> str:
    """Read one line, as etcdctl would. A pipe is read without a buffer, because etcdctl needs the rest of it."""
    if not os.isatty(STDIN):
        with open(STDIN, "rb", buffering=0, closefd=False) as stream:
            return os.fsdecode(stream.readline()).rstrip("\r\n")
    try:
        return getpass.getpass()
    except EOFError:
        return ""


def with_complete_login(
    line: EtcdctlLine, added: Mapping[str, object], ask: Callable[[], str] = _ask_for_password
) -> EtcdctlLine:
    """Return the command line, with a password if that had to be asked for. Raise Refused if its login is incomplete.

    `added` are the administrator's flags, which the line gets unless it has its own.
    """
    # The danger exists only if the line asks for a login and gets the administrator's certificate. A token needs
    # neither a name nor a password.
    could_fall_back = "cert" in line.lacking(added) and line.gives(*NAMES_A_LOGIN)
    if not could_fall_back or line.value("auth-jwt-token"):
        return line

    # `--user` is NAME or NAME:PASSWORD. Without a password etcdctl would ask for one, and accept an empty answer.
    name, colon, password = line.value("user").partition(":")
    if name and not colon and not line.gives("password"):
        line = replace(line, environment={**line.environment, variable_of("password"): ask()})

    if not name or not (password or line.value("password")):
        raise Refused(NO_LOGIN, UnknownReason.OURS)
    return line
