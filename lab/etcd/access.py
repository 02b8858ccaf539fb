"""Reaches a machine's etcd as its agent does: with its certificate and, if that is not enough, its password.

The settings and files are read for each command, so a change of the TLS mode or a rotation needs nothing here.
"""

import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from agent.etcd.auth import Login
from agent.etcd.channels import TlsFiles
from agent.etcd.client import EtcdClient
from agent.etcd.etcdctl_login import with_complete_login
from agent.model.addresses import url_of
from agent.model.etcd.etcdctl_line import NAMES_A_USER, EtcdctlLine
from agent.model.faults import Refused, Unavailable, try_read
from agent.model.ids import ClientUrl
from agent.model.known import Unknown
from agent.settings import loading
from agent.settings.problems import SettingsError
from lab.etcd.members import CLIENT_PORT, Status
from lab.spec import LabError

# They take half a second, and only a cluster with TLS or a login needs them.
lazy from agent.wiring.credentials import login
lazy from agent.wiring.tls_files import client_tls_files

PROBE = ("get", "lab", "--consistency=s")
"""A request that needs a user if authentication is on, but no quorum."""


@dataclass(frozen=True)
class Access:
    """What a machine's agent has for etcd's client port."""

    port: int = CLIENT_PORT
    tls: TlsFiles | None = None
    login: Login | None = None
    can_issue: bool = False
    """Whether its certificate is from the cluster's CA."""
    agent_has_tls: bool = False
    """Whether the agent's own port uses TLS, too."""

    @classmethod
    def of(cls, folder: Path, environment: Mapping[str, str]) -> Access:
        """Return the access of the machine in this folder. With invalid settings it is plain text."""
        try:
            settings = loading.load(folder / "config.toml", environment)
        except SettingsError:
            return cls()
        if settings.tls.mode == "off" and not settings.auth.user:
            return cls(settings.etcd.client_port)
        tls = client_tls_files(settings)
        can_issue = settings.tls.mode == "ca"
        return cls(settings.etcd.client_port, tls, login(settings), can_issue, settings.http.tls)

    def url(self, address: str) -> str:
        return url_of("http" if self.tls is None else "https", address, self.port)

    def files(self) -> dict[str, Path]:
        """Return the TLS files by the name of their flag, which etcdctl and curl share."""
        return {} if self.tls is None else self.tls.by_flag()

    def password(self) -> str | None:
        """Return the login's password. If it cannot be read, say why: the command then goes on without it."""
        try:
            return self.login.password() if self.login else None
        except Unavailable as error:
            print(f"lab: no login to etcd: {error.unknown.detail}", file=sys.stderr)
            return None

    def status(self, address: str) -> Status | None:
        """Return a member's status, or None. It uses gRPC, because the gateway takes no user from a certificate."""
        with closing(EtcdClient(self.tls, login=self.login)) as client:
            said = try_read(lambda: client.status(ClientUrl(self.url(address))))
        if isinstance(said, Unknown):
            return None
        ids = int(said.member_id), int(said.cluster_id), int(said.leader or 0)
        return Status(*ids, said.is_learner, said.revision, said.raft_term, said.version, said.db_size_bytes)


def etcdctl_command(
    program: str, access: Access, endpoints: Sequence[str], words: Sequence[str], environment: Mapping[str, str]
) -> tuple[list[str], dict[str, str]]:
    """Return etcdctl's command line and environment, with the agent's values for what the user has not given.

    A user's certificate names an etcd user, so it gets no password beside it. Raise LabError for an incomplete login.
    """
    ours = {"endpoints": ",".join(endpoints), **access.files()}
    try:
        line = with_complete_login(EtcdctlLine(tuple(words), environment), ours)
    except Refused as refused:
        raise LabError(str(refused)) from None

    command = line.command(program, ours)
    if access.login is None or line.gives(*NAMES_A_USER):
        return command, dict(line.environment)

    probe = EtcdctlLine(PROBE).command(program, ours)
    if subprocess.run(probe, env={}, stdin=subprocess.DEVNULL, capture_output=True, check=False).returncode == 0:
        return command, dict(environment)  # a needless login would print a warning, and wait for a quorum

    password = access.password()
    return command, dict(environment) if password is None else line.logged_in(access.login.user, password)
