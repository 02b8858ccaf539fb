"""A lab in which only a release's agents and commands run, and the saving of what they have stored."""

import shutil
import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path

from agent.host.scratch import SCRATCH
from agent.tls.certificate_sets import STATE_DIRECTORY
from lab.client import Instance, Lab
from tests.kit.lab import recovery
from tests.kit.lab.evidence import etcd_pids, identity
from tests.kit.lab.harness import AS_OPERATOR, stop_agent, wait_until
from tests.stored_data.fixture_files import PARAMETERS

WITHIN_S = 300.0
OVERWRITTEN = ("assembly/", "hold.json")
"""Agents and commands overwrite these objects. An upgrade may meet any of their states, so all are saved."""


@dataclass
class ReleasedSite:
    """A lab whose machines import the agent from `code`. A client's acknowledged writes are noted in `written`."""

    lab: Lab
    code: Path
    written: dict[str, str] = field(default_factory=dict)

    @property
    def instance(self) -> Instance:
        """The oldest instance, on which the commands run."""
        return wait_until(self.lab.instances, WITHIN_S, "an instance")[0]

    # ---- the release's commands ----

    def run(self, *words: object, elsewhere: bool = False) -> str:
        """Run a command until it succeeds, and return its output. A command refuses while the agent is busy."""

        def succeeded() -> subprocess.CompletedProcess[str] | None:
            done = self.run_once(*words, elsewhere=elsewhere)
            return done if done.returncode == 0 else None

        return wait_until(succeeded, WITHIN_S / 2, f"the success of {words}", every_s=3).stdout

    def run_once(self, *words: object, elsewhere: bool = False) -> subprocess.CompletedProcess[str]:
        """Run a command with the instance's settings. `elsewhere`: as an operator on a machine without IMDS."""
        instance = self.instance
        environment = self.lab.login(instance.id)["environment"]
        if elsewhere:
            environment |= {**AS_OPERATOR, "AWS_EC2_METADATA_SERVICE_ENDPOINT": "http://127.0.0.1:1"}
        command = [sys.executable, "-m", "agent.cli", *map(str, words), "--config", instance.folder / "config.toml"]
        done = subprocess.run(
            command, cwd=self.code, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True,
            check=False, timeout=WITHIN_S,
        )  # fmt: skip
        recovery.report(f"$ {' '.join(map(str, words))}: exit {done.returncode}\n{done.stdout}{done.stderr}")
        return done

    def take_snapshot(self) -> str:
        """Run `snapshot take`, and return the snapshot's name."""
        return next(word for word in self.run("snapshot", "take").split() if word.startswith("snapshots/"))

    # ---- a client ----

    def etcdctl(self, *words: str) -> str:
        """Run etcdctl until etcd acknowledges the request, and return its output."""

        def acknowledged() -> str | None:
            done = self.lab.etcdctl(*words)
            return done.stdout if done.returncode == 0 else None

        return wait_until(acknowledged, WITHIN_S, f"the success of etcdctl {words}", every_s=1)

    def write(self, phase: str) -> None:
        """Add a key, change one, and delete the one that the last call added for that purpose."""
        for doomed in [key for key in self.written if key.startswith("deleted-later/")]:
            self.etcdctl("del", doomed)
            del self.written[doomed]
        for key in (f"added/{phase}", "changed", f"deleted-later/{phase}"):
            self.etcdctl("put", key, f"written {phase}")
            self.written[key] = f"written {phase}"

    # ---- waiting ----

    def wait_stored(self, prefix: str, suffix: str = "") -> None:
        def is_stored() -> bool:
            return any(key.endswith(suffix) for key in recovery.keys(self.lab, prefix))

        wait_until(is_stored, WITHIN_S, f"an object {prefix}…{suffix}", every_s=1)

    def wait_serving(self, generation: int) -> None:
        """Wait until the generation has formed, the instance is its member, and it has a snapshot."""

        def is_member() -> bool:
            found = identity(self.instance) or {}
            return (found.get("generation"), found.get("stage")) == (generation, "member")

        self.wait_stored(recovery.formed_key(generation))
        wait_until(is_member, WITHIN_S, f"a member of generation {generation}", every_s=1)
        self.wait_stored(f"snapshots/{generation:06d}/", ".json")

    # ---- saving ----

    def halt(self) -> None:
        """Stop the agent and kill etcd, so that nothing stored changes any more."""
        instance = self.instance
        stop_agent(self.lab, instance)
        self.lab.kill_etcd(instance.id)
        wait_until(lambda: not etcd_pids(instance.id), WITHIN_S, "the end of etcd")

    def save(self, folder: Path) -> None:
        """Copy the bucket, the parameters and the instance's files into a folder, as `fixture_files` describes."""
        for key in recovery.keys(self.lab):
            newest, *earlier = self._contents_of(key)
            _write(folder / "bucket" / key, newest)
            if key.startswith(OVERWRITTEN):
                for number, content in enumerate(earlier, start=1):
                    _write(folder / "earlier" / str(number) / key, content)

        for kind, path in PARAMETERS.items():
            found = self.lab.aws("ssm").get_parameters_by_path(Path=path, Recursive=True, WithDecryption=True)
            for parameter in found["Parameters"]:
                _write(folder / kind / parameter["Name"].removeprefix(f"{path}/"), parameter["Value"].encode())

        # Each file of etcd's raft log has 64 MB, nearly all zeros. With holes in their place, tar leaves them out.
        for source, name in ((self.instance.disk, "disk"), (self.instance.folder / STATE_DIRECTORY, "state")):
            subprocess.run(["cp", "--archive", "--sparse=always", source, folder / name], check=True)

        # etcd's log is text for people, and is larger than all the rest.
        for log in (folder / "disk").glob("etcd.log*"):
            log.unlink()
        # A task that `halt` has interrupted leaves its files here. No agent reads them again.
        shutil.rmtree(folder / "disk" / SCRATCH, ignore_errors=True)

    def _contents_of(self, key: str) -> list[bytes]:
        """Return each content that the object has had, newest first."""
        s3, (bucket, prefix) = self.lab.aws("s3"), recovery.root(self.lab)
        versions = s3.list_object_versions(Bucket=bucket, Prefix=prefix + key)["Versions"]
        ids = [version["VersionId"] for version in versions if version["Key"] == prefix + key]
        contents = (s3.get_object(Bucket=bucket, Key=prefix + key, VersionId=each)["Body"].read() for each in ids)
        return list(dict.fromkeys(contents))


def _write(path: Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
