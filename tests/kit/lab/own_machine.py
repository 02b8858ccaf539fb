"""A user's own machine beside a lab: it has AWS credentials and a region, and nothing else.

Its home is empty, and no variable names a settings file. Its metadata endpoint only records requests. Without a route,
the lab's firewall drops its packets to everything but the emulated AWS, which needs root and nft.
"""

import json
import os
import socketserver
import subprocess
import sys
import threading
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from tempfile import mkdtemp

import pytest

from agent.system.child_process import attached
from lab.client import Lab
from lab.machines.machine import own_group
from tests.kit.checkout import ROOT
from tests.kit.lab.harness import AS_OPERATOR

Done = subprocess.CompletedProcess[str]


class MetadataRecorder(socketserver.ThreadingTCPServer):
    """Keeps the first line of each request, and closes the connection."""

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.requests: list[str] = []
        self.url = f"http://127.0.0.1:{self.server_address[1]}"

    def finish_request(self, request, _address) -> None:
        self.requests.append(request.recv(4096).decode(errors="replace").partition("\r\n")[0])


@dataclass(frozen=True)
class OwnMachine:
    """Runs commands. Its credentials allow everything, unless `under` gave it a policy."""

    lab: Lab
    home: Path
    metadata: MetadataRecorder
    has_route: bool = True
    variables: Mapping[str, str] = field(default_factory=AS_OPERATOR.copy)

    def without_route(self) -> OwnMachine:
        """Return this machine without a route to the instances. Skips the test if the lab has no firewall."""
        if why := self.lab.status()["cannot_isolate"]:
            pytest.skip(why)
        return replace(self, has_route=False)

    def having(self, **variables: str) -> OwnMachine:
        """Return this machine with more variables."""
        return replace(self, variables={**self.variables, **variables})

    def under(self, name: str, *policies: str) -> OwnMachine:
        """Return this machine with the keys of a new IAM user, which has only these policies.

        They are in force in a lab with `enforces_iam`. The call log has the caller `user/NAME`.
        """
        iam = self.lab.aws("iam")
        iam.create_user(UserName=name)
        for number, policy in enumerate(policies):
            created = iam.create_policy(PolicyName=f"{name}-{number}", PolicyDocument=json.dumps(json.loads(policy)))
            iam.attach_user_policy(UserName=name, PolicyArn=created["Policy"]["Arn"])
        keys = iam.create_access_key(UserName=name)["AccessKey"]
        return self.having(AWS_ACCESS_KEY_ID=keys["AccessKeyId"], AWS_SECRET_ACCESS_KEY=keys["SecretAccessKey"])

    @property
    def environment(self) -> dict[str, str]:
        return {
            "PATH": os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]]),
            "HOME": str(self.home),
            "LANG": "C.UTF-8",
            "PYTHONPATH": str(ROOT),
            "AWS_DEFAULT_REGION": self.lab.region,
            "AWS_ENDPOINT_URL": self.lab.endpoint,
            "AWS_EC2_METADATA_SERVICE_ENDPOINT": self.metadata.url,
            **self.variables,
        }

    def run(self, *words: object, answers: Sequence[str] = (), timeout: float = 120) -> Done:
        """Run a command of the agent to its end. Questions get the `answers` from a terminal."""
        return self.execute([sys.executable, "-m", "agent.cli", *map(str, words)], answers=answers, timeout=timeout)

    @contextmanager
    def running(self, *words: object) -> Iterator[subprocess.Popen[str]]:
        """Start a command of the agent. It is killed at the end of the block."""
        with subprocess.Popen(
            attached([sys.executable, "-m", "agent.cli", *map(str, words)]), stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE, stderr=subprocess.PIPE, env=self.environment, cwd=self.home, text=True,
            start_new_session=True, **own_group(self.lab.block.own_machine(has_route=self.has_route)),
        ) as process:  # fmt: skip
            try:
                yield process
            finally:
                process.kill()

    def execute(self, command: Sequence[str], *, answers: Sequence[str] = (), timeout: float = 120) -> Done:
        """Run any program in the home folder. A traceback fails the test."""
        keyboard, terminal = os.openpty()
        try:
            os.write(keyboard, "".join(f"{each}\n" for each in answers).encode())
            done = subprocess.run(
                attached(command), stdin=terminal if answers else subprocess.DEVNULL, env=self.environment,
                cwd=self.home, capture_output=True, text=True, check=False, timeout=timeout, start_new_session=True,
                **own_group(self.lab.block.own_machine(has_route=self.has_route)),
            )  # fmt: skip
        finally:
            os.close(keyboard)
            os.close(terminal)
        assert "Traceback" not in done.stderr, done.stderr
        return done


@contextmanager
def own_machine(lab: Lab) -> Iterator[OwnMachine]:
    """Yield a machine with a route. The block fails if a request is left in `metadata.requests`."""
    with MetadataRecorder() as metadata:
        threading.Thread(target=metadata.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield OwnMachine(lab, Path(mkdtemp(prefix="home-", dir=lab.folder.parent)), metadata)
        finally:
            metadata.shutdown()
    assert metadata.requests == [], "a command asked the metadata service"
