"""Tools for `adopt` and `release`: static members, the commands as processes, and what must hold all the while."""

import os
import re
import shlex
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from enum import StrEnum
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from lab import old_cluster
from lab.aws.foundation import OPERATOR
from lab.client import Instance, Lab, Server
from lab.etcd import members
from lab.etcd.ledger import Write, absent, longest_gap_s
from lab.etcd.members import ClientTls, Member, Status
from lab.machines.machine import own_group
from lab.spec import ZONES
from tests.kit.background import in_background
from tests.kit.lab import commands
from tests.kit.lab.harness import endpoints, wait_until
from tests.kit.lab.observation import CALM
from tests.kit.lab.recovery import PACE, QUICK, TIMING_UNDER_LOAD, report
from tests.kit.lab.tls_files import SharedCertificates, possible_addresses
from tests.kit.load import Writer
from tests.kit.manual.pages import Block
from tests.kit.tls_material import Authority

WITHIN_S = 600.0
MOST_VOTERS = 7
PASSWORD = "a:b=c!"
GRACE_S = 15

SETTINGS: dict[str, dict[str, Any]] = {
    "timing": {**TIMING_UNDER_LOAD, "leaderless_grace": f"{GRACE_S}s", "etcd_membership_timeout": "15s"},
    "snapshots": {**QUICK["snapshots"], "interval": "1h"},
    "etcd": {**CALM["etcd"], "auto_compaction_retention": "1h"},
}
"""A busy computer must not look like a failed leader: the tests count the raft terms."""

OLD_TIMING = (
    f"--heartbeat-interval={CALM['etcd']['heartbeat_ms']}",
    f"--election-timeout={CALM['etcd']['election_ms']}",
)


class Security(StrEnum):
    """How a cluster is protected. The last two have TLS and authentication, and name the agents' login."""

    PLAIN = "plain"
    TLS = "tls"
    CERTIFICATE = "certificate"
    PASSWORD = "password"


# ---- commands --------------------------------------------------------------------------------------------------------

_COMMANDS = count()


@dataclass(frozen=True)
class Command:
    """A command of the agent that runs in the background."""

    process: subprocess.Popen[bytes]
    output: Path

    def ends(self, code: int = 0) -> str:
        """Wait for its end, check the exit code, and return its output."""
        self.process.wait(WITHIN_S)
        said = self.output.read_text()
        assert "Traceback" not in said, said
        assert self.process.returncode == code, said
        return said

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


@dataclass
class Scene:
    """A lab in which a cluster changes hands."""

    lab: Lab
    etcd: str
    """The binary of the static members."""
    stack: ExitStack

    @property
    def scheme(self) -> str:
        return "http" if self.lab.tls is None else "https"

    @property
    def urls(self) -> list[str]:
        """The client URLs of the servers."""
        return [f"{self.scheme}://{each.address}:2379" for each in self.lab.servers().values()]

    def filled(self, block: Block) -> Block:
        """Return a page's block with the servers' addresses in place of its examples, if it has any."""
        examples = {f"10.0.{zone}.5": each.address for zone, each in enumerate(self.lab.servers().values(), 1)}
        return block.filled(examples) if "10.0." in block.script else block

    def begin(self, *words: str, on: Instance | None = None, elsewhere: bool = False) -> Command:
        """Start a command on an instance, with its role. `elsewhere`: on no instance, with an operator's keys."""
        instance = on or self.lab.instance("any")
        environment, group = self.lab.login(instance.id)["environment"], own_group(instance.address)
        if elsewhere:
            kept = {name: value for name, value in environment.items() if not value.endswith(instance.id)}
            keys = {name.upper(): value for name, value in OPERATOR.items()}
            environment, group = kept | keys | {"AWS_EC2_METADATA_DISABLED": "true"}, {}
        output = self.lab.folder / f"command-{next(_COMMANDS)}.log"
        with output.open("wb") as file:
            command = (*words, "--config", instance.folder / "config.toml")
            process = commands.start(*command, env=environment, stdout=file, stderr=subprocess.STDOUT, **group)
        self.stack.callback(lambda: report(f"$ {shlex.join(words)}\n{output.read_text()}"))
        self.stack.callback(Command(process, output).kill)
        return Command(process, output)

    def run(self, *words: str, on: Instance | None = None, elsewhere: bool = False, code: int = 0) -> str:
        return self.begin(*words, on=on, elsewhere=elsewhere).ends(code)

    def step_until(self, done: Callable[[], object], *words: str) -> None:
        """Run a command one step at a time, until a condition holds."""
        for _ in range(20):
            self.run(*words, "--yes", "--steps", "1")
            if done():
                return
        raise AssertionError(f"20 steps of {words} did not reach the condition")

    # ---- the cluster ----

    def statuses(self) -> dict[str, Status]:
        """Return the status of each member that answers, by address."""
        found = {each: members.status(each, tls=self.lab.tls) for each in endpoints(self.lab)}
        return {address: status for address, status in found.items() if status is not None}

    def leader(self) -> tuple[str, Status]:
        """Return the leader's address and status."""
        leading = wait_until(
            lambda: [each for each in self.statuses().items() if each[1].role == "leader"], 60, "a leader"
        )
        return max(leading, key=lambda each: each[1].raft_term)

    def members(self) -> tuple[Member, ...]:
        """Return the leader's member list."""
        return wait_until(lambda: members.member_list(self.leader()[0], tls=self.lab.tls), 60, "the member list")

    def voters(self) -> set[str]:
        return {each.name for each in self.members() if not each.is_learner}

    def old(self) -> set[str]:
        """Return the names of the servers that are members."""
        return {each.name for each in self.members()} & set(self.lab.servers())

    def fleet(self) -> set[str]:
        return {each.id for each in self.lab.instances()}

    def server_that(self, role: str) -> Server:
        """Return a server whose member is the `leader`, or a `voter` that follows it."""

        def find() -> Server | None:
            found = {address for address, status in self.statuses().items() if status.role == role}
            return next((each for each in self.lab.servers().values() if each.address in found), None)

        return wait_until(find, 60, f"a static {role}")

    def wait_only(self, names: Callable[[], set[str]], size: int) -> None:
        """Wait until exactly these are members, and each is a voter."""

        def is_so() -> bool:
            listed = self.members()
            return len(listed) == size and {each.name for each in listed if not each.is_learner} == names()

        wait_until(is_so, WITHIN_S, f"{size} voters, and no other member", every_s=0.25)

    def wait_fleet_alone(self, size: int = 3) -> None:
        self.wait_only(self.fleet, size)

    def wait_servers_alone(self) -> None:
        """Wait until only the servers are members, and no instance runs etcd or keeps its data in place."""
        servers = set(self.lab.servers())
        self.wait_only(lambda: servers, len(servers))

        def have_left() -> bool:
            return not any(each.etcd_pids or (each.disk / "data" / "member").exists() for each in self.lab.instances())

        wait_until(have_left, WITHIN_S, "the agents to stop etcd and to quarantine its data")

    def wait_servers_ended(self) -> None:
        wait_until(lambda: not any(each.running for each in self.lab.servers().values()), 60, "the static etcds to end")

    def etcdctl(self, *words: str) -> None:
        done = self.lab.etcdctl(*words)
        assert done.returncode == 0, done.stderr

    # ---- new static members ----

    def add_servers(self, *names: str) -> list[str]:
        """Add one server to each zone, and return the arguments of `release` for them."""
        added = [self.lab.add_server(name, zone) for name, zone in zip(names, ZONES, strict=False)]
        return [f"{each.name}={self.scheme}://{each.address}:2380" for each in added]

    @contextmanager
    def starting_what_is_printed(self, output: Path) -> Iterator[None]:
        """Run each line of a file that begins with `etcd`, as it is, on the server that it names."""
        started: set[str] = set()

        def start() -> None:
            for line in re.findall(r"^\s*etcd (--.*)\n", output.read_text(), re.MULTILINE):
                (name,) = re.findall(r"--name[= ](\S+)", line)
                if name not in started:
                    started.add(self.lab.on_server(name, "start", [self.etcd, *shlex.split(line)]))

        with in_background(start, 0.1):
            yield

    def release(self, *words: str) -> str:
        command = self.begin("release", *words, "--yes")
        with self.starting_what_is_printed(command.output):
            return command.ends()


# ---- labs ------------------------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Scenes:
    """Builds scenes. Each lab enforces the policy that `iam-policy` prints."""

    make_lab: Callable[..., Lab]
    etcd: str
    folder: Path
    stack: ExitStack

    def group(self, size: int = 3, security: Security = Security.PLAIN, **wanted: Any) -> Scene:
        """Return a lab whose agents run. `wanted` are fields of `LabSpec`."""
        wanted = {"etcd": self.etcd, "settings": {**SETTINGS, **self._settings(security)}, **wanted}
        lab = self.make_lab(instances=0, enforces_iam=True, pace=PACE, **wanted)
        if security is not Security.PLAIN:
            lab.tls = self._certificates(lab, "root" if security is Security.CERTIFICATE else "member")
        lab.scale(size)
        wait_until(lambda: sum(each.agent_listens() for each in lab.instances()) == size, WITHIN_S, "the agents")
        return Scene(lab, wanted["etcd"], self.stack.enter_context(ExitStack()))

    def to_adopt(
        self,
        size: int = 3,
        security: Security = Security.PLAIN,
        names: Callable[[Lab], Sequence[str]] = lambda _: old_cluster.names(3),
        old_etcd: str | None = None,
        **wanted: Any,
    ) -> Scene:
        """Return a group, on hold unless `wanted` says otherwise, and three static members with a leader."""
        scene = self.group(size, security, **{"hold": old_cluster.HOLD, **wanted})
        scene.etcd = old_etcd or scene.etcd
        flags = [*OLD_TIMING, *(() if security is Security.PLAIN else self._tls_flags())]
        servers = old_cluster.start(scene.lab, names(scene.lab), scene.etcd, scene.scheme, flags)
        for each in servers:
            wait_until(partial(members.acknowledged, each.address, "first", "it", tls=scene.lab.tls), 60, "a write")
        if security in (Security.CERTIFICATE, Security.PASSWORD):
            self.stack.enter_context(members.as_user("root", PASSWORD))
            for words in (
                ("user", "add", f"root:{PASSWORD}"),
                ("user", "grant-role", "root", "root"),
                ("auth", "enable"),
            ):
                scene.etcdctl(*words)
        return scene

    def _settings(self, security: Security) -> Mapping[str, Mapping[str, str]]:
        tls = {} if security is Security.PLAIN else {"tls": SharedCertificates.settings(self.folder)["tls"]}
        if security is not Security.PASSWORD:
            return tls
        file = self.folder / "password"
        file.touch(0o600)
        file.write_text(PASSWORD)
        return {**tls, "auth": {"user": "root", "password_file": str(file)}}

    def _certificates(self, lab: Lab, user: str) -> ClientTls:
        """Write the members' files, and return a client's. etcd's JSON gateway refuses a certificate with a name."""
        authority = Authority(self.folder, "authority")
        pair, own = authority.issue(user, possible_addresses(lab)), authority.issue("")
        for prefix in ("", "peer-"):
            for source, name in ((authority.cert, "ca.pem"), (pair.cert, "here.pem"), (pair.key, "here.key")):
                os.link(source, self.folder / f"{prefix}{name}")
        return ClientTls(authority.cert, own.cert, own.key)

    def _tls_flags(self) -> Iterator[str]:
        for prefix in ("", "peer-"):
            yield f"--{prefix}client-cert-auth"
            for flag, name in (("trusted-ca-file", "ca.pem"), ("cert-file", "here.pem"), ("key-file", "here.key")):
                yield f"--{prefix}{flag}={self.folder / name}"


@pytest.fixture
def scenes(make_lab: Callable[..., Lab], etcd_binary: str, tmp_path: Path) -> Iterator[Scenes]:
    with ExitStack() as stack:
        yield Scenes(make_lab, etcd_binary, tmp_path, stack)


# ---- what must hold all the while ------------------------------------------------------------------------------------


@dataclass
class Traffic:
    """The writes of a block, and every member list that was seen during it."""

    writers: list[Writer]
    lists: set[tuple[Member, ...]] = field(default_factory=set)

    @property
    def most_voters(self) -> int:
        return max(sum(not each.is_learner for each in listed) for listed in self.lists)

    @property
    def acknowledged(self) -> list[Write]:
        return [write for each in self.writers for write in each.acknowledged]

    def grows(self) -> None:
        wanted = len(self.acknowledged) + 10
        wait_until(lambda: len(self.acknowledged) >= wanted, 30, "10 more acknowledged writes")

    def missing(self, address: str) -> list[Write]:
        return [write for each in self.writers for write in each.missing(address)]


@contextmanager
def serving(scene: Scene) -> Iterator[Traffic]:
    """Write through old and new endpoints during the block. Then assert that every member holds every write.

    Also assert that there was one cluster, with at most seven voters and one learner that had not started.
    """
    lab = scene.lab
    cluster = scene.leader()[1].cluster_id
    with ExitStack() as stack:
        # One writer roams. Each endpoint has its own too, so that a member that hangs does not stall them all.
        throughs = ((), *((each,) for each in (*lab.addresses(), *(each.address for each in lab.servers().values()))))
        traffic = Traffic([stack.enter_context(Writer(lab, each, pause_s=0.12)) for each in throughs])

        def look() -> bool:
            traffic.lists.update(filter(None, (members.member_list(each, 0.5, lab.tls) for each in endpoints(lab))))
            return bool(traffic.lists)

        traffic.grows()
        wait_until(look, 60, "a first member list")
        with in_background(look, 0.3):
            yield traffic
        traffic.grows()
    assert {each.cluster_id for each in scene.statuses().values()} == {cluster}
    assert traffic.most_voters <= MOST_VOTERS
    assert all(sum(not each.started for each in listed) <= 1 for listed in traffic.lists)
    acknowledged = traffic.acknowledged
    for member in scene.members():
        address = member.peer_urls[0].split("/")[2].rpartition(":")[0]
        held = wait_until(partial(members.get_prefix, address, "ledger/", tls=lab.tls), 60, f"a read on {member.name}")
        missing = absent(acknowledged, held)
        assert not missing, f"{member.name} lacks {len(missing)} of {len(acknowledged)} writes: {missing[:3]}"
    report(
        f"{len(acknowledged)} acknowledged writes, 0 lost; longest gap {longest_gap_s(acknowledged):.2f} s; "
        f"at most {traffic.most_voters} voters"
    )
