"""A lab with the agents' own certificate authority: its `tls` commands, and a client with an issued certificate."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from lab.aws.foundation import OPERATOR
from lab.client import Lab
from tests.kit.lab.harness import wait_until
from tests.kit.lab.recovery import on_machine
from tests.kit.load import Writer


@dataclass(frozen=True)
class Client:
    """An application: etcdctl with the files of one `tls issue`."""

    lab: Lab
    folder: Path
    name: str = "app"

    def etcdctl(self, *words: str, files: bool = True, port: int = 2379) -> subprocess.CompletedProcess[str]:
        endpoints = ",".join(f"https://{address}:{port}" for address in self.lab.addresses())
        mine = [f"--cert={self.folder / self.name}.crt", f"--key={self.folder / self.name}.key"] if files else []
        etcdctl = Path(self.lab.status()["etcd"]).with_name("etcdctl")
        command = [str(etcdctl), f"--endpoints={endpoints}", f"--cacert={self.folder / 'ca.crt'}", *mine]
        limits = ["--dial-timeout=1s", "--command-timeout=3s"]
        return subprocess.run(
            [*command, *limits, *words], capture_output=True, text=True, check=False, timeout=30, start_new_session=True
        )  # see `tests.kit.lab.commands` for why it has a session

    def put(self, key: str) -> tuple[int, int] | None:
        """Write a key for a `Writer`."""
        done = self.etcdctl("put", key, key, "--write-out=json")
        header = json.loads(done.stdout)["header"] if done.returncode == 0 else None
        return None if header is None else (header["revision"], header["raft_term"])

    @contextmanager
    def writing(self) -> Iterator[Writer]:
        """Write below load/ without a pause during the block, which begins after the first acknowledged write."""
        with Writer(self.lab, prefix="load/", pause_s=0, put=self.put) as writer:
            wait_until(lambda: writer.acknowledged, 20, "the first write")
            yield writer

    def assert_reads_all(self, writer: Writer) -> None:
        found = set(self.etcdctl("get", writer.prefix, "--prefix", "--keys-only").stdout.split())
        assert {each.key for each in writer.acknowledged} <= found

    def voters(self) -> list[str]:
        found = self.etcdctl("member", "list", "--write-out=json")
        members = json.loads(found.stdout)["members"] if found.returncode == 0 else []
        return [each.get("name", "") for each in members if not each.get("isLearner")]


def issue(lab: Lab, folder: Path, name: str = "app", *flags: str) -> Client:
    """Issue a client certificate with `tls issue`."""
    done = on_machine(lab, lab.instances()[0], "tls", "issue", "--client", name, "--out", str(folder), *flags)
    assert done.returncode == 0, done.stderr
    return Client(lab, folder, name)


def tls_status(lab: Lab) -> dict[str, Any]:
    done = on_machine(lab, lab.instances()[0], "tls", "status", "--json")
    assert done.returncode == 0, done.stderr
    found: dict[str, Any] = json.loads(done.stdout)
    return found


def all_members(lab: Lab, **wanted: list[int]) -> bool:
    members = tls_status(lab)["members"]
    return len(members) == 3 and all(each.get(name) == value for each in members for name, value in wanted.items())


def by_operator(lab: Lab, *words: str) -> subprocess.CompletedProcess[str]:
    """Run a command on an instance with an operator's credentials."""
    return on_machine(
        lab, lab.instances()[0], *words, environment={name.upper(): value for name, value in OPERATOR.items()}
    )
