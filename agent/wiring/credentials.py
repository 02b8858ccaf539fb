"""Reads the credentials that the settings name, for etcd's clients, for `/auth` and for the command `auth`.

etcd can know a client as a user in two ways: by the common name of its certificate, or by a login with a password.
An agent may have either, both or neither. This module only finds the users' names. It does not try them on etcd.
"""

from agent.etcd.auth import Login
from agent.etcd.channels import TlsFiles
from agent.model.etcd.credentials import AgentAuth, Credentials
from agent.model.faults import Unavailable
from agent.model.limits import PEM_FILE
from agent.settings.schema import Settings
from agent.summary.views import AgentView
from agent.system import bounded_reads
from agent.system.clock import SystemClock
from agent.wiring.tls_files import client_tls_files

# Only TLS needs the library cryptography, which costs memory.
lazy from agent.tls.signing import common_name_of


def credentials_of(settings: Settings, files: TlsFiles | None = None) -> Credentials:
    """Return as which users this process reaches etcd, by its certificate and by its password, as their files are now.

    `files` defaults to the agent's. A file that cannot be read gives no user, and becomes the result's `problem`.
    If both files fail, only the password's problem is kept.
    """
    certificate_user = None
    login_user = None
    problem = ""
    files = files or client_tls_files(settings)
    password = login(settings)

    if files is not None and files.cert is not None:
        try:
            if files.prepare is not None:
                files.prepare()  # an operator's certificate is written only on demand
            bounded_reads.checked(files.cert, PEM_FILE)  # raises for a missing or oversized file
            certificate_user = common_name_of(files.cert.read_bytes())
        except (OSError, ValueError, Unavailable) as error:
            problem = f"its certificate {files.cert} cannot be read: {error}"

    if password is not None:
        try:
            password.password()  # only to find out whether its file can be read
            login_user = password.user
        except Unavailable as fault:
            problem = str(fault)

    return Credentials(certificate_user, login_user, problem)


def agent_auth(settings: Settings, view: AgentView | None) -> AgentAuth | None:
    """Return the answer to `/auth`. `view` is this agent's own, and like the result is None before its first round."""
    if view is None:
        return None
    # A recent round in which a quorum answered shows that the credentials work. A stuck agent's last round is stale.
    quorum_at = view.at if view.quorum and not view.stuck else None
    return AgentAuth(view.instance, credentials_of(settings), SystemClock().wall(), quorum_at)


def login(settings: Settings) -> Login | None:
    """Return the agent's login to etcd, or None if it has no password."""
    auth = settings.auth
    return Login(auth.user, auth.password_file) if auth.user else None
