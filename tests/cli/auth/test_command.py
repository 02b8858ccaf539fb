"""`auth` against real etcd, with stand-ins for the agents, and what an agent says at `/auth`."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial
from pathlib import Path

import pytest

from agent.cli.auth.command import FALLBACK_USER, AuthSwitch
from agent.cli.main import main
from agent.etcd.auth import Login
from agent.etcd.channels import Link, TlsFiles
from agent.etcd.client import Deadlines, EtcdClient
from agent.etcd.library import etcdrpc, grpc
from agent.model.bucket.newest_generation import NewestGeneration
from agent.model.etcd.credentials import AgentAuth, Credentials
from agent.model.faults import Refused, Unavailable, try_read
from agent.model.ids import ClientUrl
from agent.model.known import Unknown
from agent.settings.kinds import Address
from agent.settings.schema import Auth, Cluster, Http, Settings, Storage, Tls
from agent.system.clock import SystemClock
from agent.telemetry.status import Sources, StatusServer
from agent.wiring.credentials import credentials_of
from agent.wiring.status_client import ask_for_auth
from tests.kit.etcd import versions
from tests.kit.etcd.cluster import PATIENCE_S, ServerTls, running
from tests.kit.tls_material import Authority

LONG, SHORT = timedelta(seconds=PATIENCE_S), timedelta(0)
PATIENT = Deadlines(status=LONG, read=LONG, change=LONG)
CLOCK = SystemClock()
SETTINGS = Settings(cluster=Cluster("main"), storage=Storage("bucket"))


def confirmed() -> None:
    """Stand for an operator who agrees."""


def password_file(folder: Path, text: str) -> Path:
    (folder / text).touch(0o600)
    (folder / text).write_text(text)
    return folder / text


@dataclass
class Rig:
    """One member. Its agent makes a round whenever it is asked."""

    url: ClientUrl
    folder: Path
    clients: ExitStack
    tls: TlsFiles | None = None
    newest: NewestGeneration | None = None

    def client(self, login: Login | None = None) -> EtcdClient:
        return self.clients.enter_context(closing(EtcdClient(self.tls, PATIENT, login=login)))

    def login(self, password: str, user: str = "root") -> Login:
        return Login(user, password_file(self.folder, password))

    def switch(self, login: Login | None) -> AuthSwitch:
        own, agent = Credentials("root" if self.tls else None, login.user if login else None), self.client(login)

        def ask(instance: str) -> AgentAuth:
            began, found = CLOCK.now(), try_read(partial(agent.membership, self.url))
            return AgentAuth(instance, own, CLOCK.now(), None if isinstance(found, Unknown) else began)

        return AuthSwitch(self.client(login), self.tls, login, own, [self.url], ["m1"], ask, CLOCK, lambda: self.newest)

    def is_on(self) -> bool:
        return self.client().authenticates(self.url)


@pytest.fixture
def rig(tmp_path: Path) -> Iterator[Rig]:
    with running(versions.default().etcd, tmp_path, 1) as cluster, ExitStack() as clients:
        yield Rig(cluster.servers[0].client_url, tmp_path, clients)


@pytest.mark.etcd
def test_it_is_switched_on_and_off_and_each_can_be_repeated(rig: Rig) -> None:
    switch = rig.switch(rig.login("right"))
    for _ in range(2):
        switch.enable(confirmed, LONG)
        assert rig.is_on()
        assert switch.read().users == {"root": ("root",)}
    with pytest.raises(Refused, match="authentication is on, and this command cannot log in"):
        rig.switch(None).disable(confirmed)
    for _ in range(2):
        switch.disable(confirmed)
        assert not rig.is_on()


@pytest.mark.etcd
def test_with_certificates_root_has_no_password(tmp_path: Path) -> None:
    authority = Authority(tmp_path, "ca")
    pair = authority.issue("root")
    served = lambda at: ServerTls(authority.issue("etcd", at), authority.cert)  # noqa: E731
    with running(versions.default().etcd, tmp_path, 1, served) as cluster, ExitStack() as clients:
        rig = Rig(cluster.servers[0].client_url, tmp_path, clients, TlsFiles(authority.cert, pair.cert, pair.key))
        rig.switch(None).enable(confirmed, LONG)
        assert rig.is_on()
        link = clients.enter_context(closing(Link(rig.url, rig.tls)))
        with pytest.raises(grpc.RpcError, match="no password user"):
            link.authenticate.call(etcdrpc.AuthenticateRequest(name="root", password=""), timeout=PATIENCE_S)


@pytest.mark.etcd
def test_a_refusal_changes_nothing(rig: Rig, capsys: pytest.CaptureFixture[str]) -> None:
    def declined() -> None:
        raise Refused("declined")

    with pytest.raises(Refused, match="nothing was changed"):
        rig.switch(None).enable(confirmed, LONG)
    said = capsys.readouterr().out
    assert "problem: m1: it has neither a certificate nor a password" in said
    assert "another library: at least 0\n" in said
    assert "warning: no user but root" in said
    with pytest.raises(Refused, match="declined"):
        rig.switch(rig.login("right")).enable(declined, LONG)
    assert not rig.is_on()
    assert rig.client().users(rig.url) == {}


@pytest.mark.etcd
def test_a_client_that_loses_its_user_during_the_question_is_not_locked_out(rig: Rig) -> None:
    etcd = rig.client()
    etcd.add_user(rig.url, "app", "secret")
    etcd.grant_role(rig.url, "app", "root")
    with pytest.raises(Refused, match=r"things changed meanwhile .no user but root"):
        rig.switch(rig.login("right")).enable(lambda: etcd.delete_user(rig.url, "app"), LONG)
    assert not rig.is_on()


@pytest.mark.etcd
def test_if_root_has_another_password_the_switch_is_undone_and_root_keeps_it(rig: Rig) -> None:
    rig.client().add_user(rig.url, "root", "older")
    with pytest.raises(Unavailable, match="m1 confirmed no quorum"):
        rig.switch(rig.login("newer")).enable(confirmed, timedelta(seconds=1))
    assert not rig.is_on()
    assert rig.client().users(rig.url) == {"root": ("root",)}
    rig.switch(rig.login("older")).enable(confirmed, LONG)
    assert rig.is_on()


@pytest.mark.etcd
def test_an_interrupt_undoes_the_switch(rig: Rig) -> None:
    switch = rig.switch(rig.login("right"))

    def ask(instance: str) -> AgentAuth:
        if rig.is_on():
            raise KeyboardInterrupt
        return switch.ask(instance)

    with pytest.raises(KeyboardInterrupt):
        replace(switch, ask=ask).enable(confirmed, LONG)
    assert not rig.is_on()


@pytest.mark.etcd
def test_after_a_killed_run_it_stays_on_and_the_fallback_user_switches_it_off(rig: Rig) -> None:
    etcd, switch = rig.client(), rig.switch(rig.login("right"))
    for user in ("root", FALLBACK_USER):
        etcd.add_user(rig.url, user, "right")
        etcd.grant_role(rig.url, user, "root")
    etcd.set_authentication(rig.url, enabled=True)
    with pytest.raises(Unavailable, match="stays on"):
        replace(switch, ask=rig.switch(None).ask).enable(confirmed, SHORT)
    assert rig.is_on()
    rig.switch(rig.login("right", FALLBACK_USER)).disable(confirmed)
    assert list(etcd.users(rig.url)) == ["root"]


def test_a_timeout_that_is_no_duration_is_a_usage_error(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        main(["auth", "enable", "--timeout", "soon"])
    assert "expected a duration" in capsys.readouterr().err


def test_credentials_are_read_from_the_files_as_they_are_now(tmp_path: Path) -> None:
    authority, password = Authority(tmp_path, "ca"), password_file(tmp_path, "secret")
    pair = authority.issue("etcd-server")
    files = {"ca": authority.cert, "cert": pair.cert, "key": pair.key}
    tls = Tls(mode="files", **files, **{f"peer_{name}": path for name, path in files.items()})  # type: ignore[arg-type]
    settings = replace(SETTINGS, tls=tls, auth=Auth("admin", password))
    assert credentials_of(SETTINGS) == Credentials()
    assert credentials_of(settings) == Credentials("etcd-server", "admin")
    pair.cert.write_text("no certificate")
    assert "cannot be read" in credentials_of(settings).problem
    password.chmod(0o644)
    assert credentials_of(settings) == Credentials(
        problem=f"auth.password_file {password}: others may read it: chmod 0600"
    )


def asked(answer: Callable[[], object]) -> AgentAuth:
    sources = Sources(lambda _: (b"", ""), lambda: (True, ""), lambda: (True, ""), dict, auth=answer)
    with StatusServer("127.0.0.1", 0, sources) as server:
        return ask_for_auth(replace(SETTINGS, http=Http(Address("127.0.0.1", server.port))), "i-1", "127.0.0.1")


def test_only_a_valid_answer_of_the_right_agent_counts() -> None:
    said = AgentAuth("i-1", Credentials("root", "admin", "auth.password_file: none"), CLOCK.wall(), CLOCK.wall())
    assert asked(lambda: said) == said
    for answer, why in ((None, "is starting"), (replace(said, instance="i-2"), "not the answer"), ([], "no answer")):
        with pytest.raises(Unavailable, match=why):
            asked(partial(lambda it: it, answer))
