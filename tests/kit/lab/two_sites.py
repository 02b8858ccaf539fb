"""Two labs as two sites: the old one with a cluster, and the new one with the copy's bucket and a group on hold.

    with two_sites(tmp_path, LabSpec(etcd=etcd_binary), seed=3) as sites:
        sites.replicator.catch_up()
        sites.vanish()
        sites.operator.run("snapshot", "list", *sites.at_copy)

Each lab is an AWS of its own, so two in one region stand for two sites that only their profiles tell apart.
"""

import re
import signal
import socket
import socketserver
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Any

from agent.model.bucket.sites import COPY_TAG
from agent.model.hold import UNTIL_ADOPTED
from lab.client import Lab
from lab.machines import processes, sweep
from lab.machines.families import copy_until_closed
from lab.spec import ACCOUNT, CLOUD_PORT, OPERATOR_KEY, LabSpec
from tests.kit.background import in_background
from tests.kit.lab.harness import AS_OPERATOR, running_lab
from tests.kit.lab.own_machine import OwnMachine, own_machine
from tests.kit.lab.recovery import root, terminate_together
from tests.kit.lab.replicator import Replicator

NEW_REGION, NEW_BUCKET, COPY_BUCKET = "eu-central-1", "etcd-lab-new", "etcd-lab-copy"
OLD_PROFILE = "old"
OLD_KEY, NEW_KEY = "LABOLDSITE", "LABNEWSITE"
"""The access keys of the two profiles. Each reaches one lab, whatever the region."""
SCOPE = re.compile(rb"Credential=(\w+)/\d+/([\w-]+)/")


class Router(socketserver.ThreadingTCPServer):
    """One endpoint for both labs. It chooses by a request's signature, and hangs up if that lab is gone."""

    daemon_threads = True

    def __init__(self, old: Lab, new: Lab) -> None:
        super().__init__(("127.0.0.1", 0), socketserver.BaseRequestHandler)
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        self.gone: Lab | None = None
        self.asked: set[Lab | None] = set()
        self.before_request: Callable[[bytes], None] = lambda _head: None
        self._labs = {old.region: old, new.region: new, OLD_KEY: old, NEW_KEY: new}

    def finish_request(self, request, _address) -> None:
        """Pass on one request: a lab closes the connection after its response."""
        with suppress(OSError):
            head = b""
            while b"\r\n\r\n" not in head and (more := request.recv(65536)):
                head += more
            self.before_request(head)
            key, region = (each.decode() for each in found.groups()) if (found := SCOPE.search(head)) else ("", "")
            lab = self._labs.get(key) or self._labs.get(region)
            self.asked.add(lab)
            if lab is None or lab is self.gone:
                return
            with socket.create_connection((lab.block.cloud, CLOUD_PORT)) as cloud:
                cloud.sendall(head.replace(key.encode(), OPERATOR_KEY.encode(), 1) if key in self._labs else head)
                threading.Thread(target=copy_until_closed, args=(request, cloud), daemon=True).start()
                copy_until_closed(cloud, request)


class InCopy(Lab):
    """The new lab with the copy as its bucket, so that the kit's readers work on the copy."""

    def __init__(self, old: Lab, new: Lab) -> None:
        super().__init__(new.folder, sweep.read_state(new.folder))
        self._place = {name: old.status()[name] for name in ("prefix", "cluster")} | {"bucket": COPY_BUCKET}

    def status(self) -> dict[str, Any]:
        return super().status() | self._place


@dataclass(frozen=True)
class TwoSites:
    old: Lab
    new: Lab
    replicator: Replicator
    operator: OwnMachine
    """It reaches each lab by its region, and has a route to all instances. Its default region is the new one."""
    router: Router

    @property
    def copy(self) -> str:
        """The cluster's place in the copy, as `--from-copy` takes it."""
        return f"s3://{COPY_BUCKET}/{root(self.old)[1].rstrip('/')}"

    @cached_property
    def in_copy(self) -> Lab:
        return InCopy(self.old, self.new)

    @property
    def at_copy(self) -> tuple[str, ...]:
        """The flags with which a command reads the copy."""
        return "--cluster", self.copy, "--region", self.new.region

    @property
    def at_new(self) -> tuple[str, ...]:
        """The flags with which a command works on the new site."""
        return "--cluster", root(self.new)[1].split("/")[-2], "--region", self.new.region

    def with_profiles(self) -> OwnMachine:
        """Return the operator's machine as for two accounts: only the profile `OLD_PROFILE` reaches the old site."""
        file = self.operator.home / "credentials"
        profiles = (("default", NEW_KEY), (OLD_PROFILE, OLD_KEY))
        file.write_text("".join(f"[{n}]\naws_access_key_id = {k}\naws_secret_access_key = lab\n" for n, k in profiles))
        variables = {name: value for name, value in self.operator.variables.items() if name not in AS_OPERATOR}
        return replace(self.operator, variables=variables | {"AWS_SHARED_CREDENTIALS_FILE": str(file)})

    def vanish(self) -> None:
        """Stop the old region's replication, machines and AWS. What is pending stays undelivered."""
        machines = [each.id for each in self.old.instances() if each.powered]
        self.replicator.pause()
        processes.signal_all(machines, signal.SIGSTOP)
        self.router.gone = self.old
        self.old.fault(status=503)
        for each in machines:
            self.old.freeze(each)

    def come_back(self, *, with_new_instances: bool = False) -> None:
        """Undo `vanish`. The machines go on where they stopped, unless their group replaces them all."""
        self.old.clear_faults()
        frozen = [each for each in self.old.instances() if each.frozen]
        if with_new_instances:
            terminate_together(self.old, *frozen)
        else:
            for each in frozen:
                self.old.thaw(each.id)
        self.router.gone = None
        self.replicator.resume()


@contextmanager
def two_sites(
    folder: Path, spec: LabSpec, *, seed: int = 0, longest_delay_s: float = 2.0, replicates: bool = True, **new: Any
) -> Iterator[TwoSites]:
    """Run both sites during the block. `spec` describes both, and `new` has the fields in which the new site differs.

    The replication is older than the cluster. Without `replicates` it waits for `replicator.begin()`.
    """
    specs = {
        "old": replace(spec, instances=0, keeps_versions=True),
        "new": replace(spec, **{"region": NEW_REGION, "bucket": NEW_BUCKET, "hold": UNTIL_ADOPTED, **new}),
    }
    with ExitStack() as stack:
        with ThreadPoolExecutor() as pool:
            started = [pool.submit(stack.enter_context, running_lab(specs[name], folder / name)) for name in specs]
        old, second = (each.result() for each in started)
        _create_copy(old, second)
        replicator = Replicator(old, second, COPY_BUCKET, seed, longest_delay_s)
        if replicates:
            replicator.begin()
        stack.enter_context(in_background(replicator.step, 0.25))
        old.scale(spec.instances)
        router = stack.enter_context(Router(old, second))
        threading.Thread(target=router.serve_forever, args=(0.1,), daemon=True).start()
        stack.callback(router.shutdown)
        operator = stack.enter_context(own_machine(second))
        operator = operator.having(AWS_ENDPOINT_URL=router.url, ETCD_ASG_AGENT__ETCD__BINARY=specs["new"].etcd)
        yield TwoSites(old, second, replicator, operator, router)


def _create_copy(old: Lab, new: Lab) -> None:
    s3, origin = new.aws("s3"), f"{ACCOUNT}/{old.region}/{root(old)[0]}"
    s3.create_bucket(Bucket=COPY_BUCKET, CreateBucketConfiguration={"LocationConstraint": new.region})
    s3.put_bucket_versioning(Bucket=COPY_BUCKET, VersioningConfiguration={"Status": "Enabled"})
    s3.put_bucket_tagging(Bucket=COPY_BUCKET, Tagging={"TagSet": [{"Key": COPY_TAG, "Value": origin}]})
