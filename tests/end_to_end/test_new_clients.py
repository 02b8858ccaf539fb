"""An etcd that has run out of files serves its open connections, and no new one. `status` says so."""

import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress

import pytest

from agent.etcd.channels import TlsFiles
from lab.spec import AGENT_COMMAND
from tests.kit.lab.harness import metrics, summary_of, wait_until
from tests.kit.lab.production import production_lab
from tests.kit.lab.recovery import PACE, QUICK, on_machine

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

PROBLEM = 'etcd_asg_agent_problem{problem="new-clients-fail"}'
FILES = 400
FEW_FILES = {"agent_command": ("sh", "-c", f'ulimit -n {FILES}; exec "$@"', "sh", *AGENT_COMMAND)}
"""etcd inherits the limit."""


@contextmanager
def out_of_files(instance, tls=None):
    """Keep leaking connections, as a faulty client does. etcd closes one that makes no TLS handshake."""
    context = tls and TlsFiles(tls.ca, tls.cert, tls.key).context()
    stop = threading.Event()

    def leak() -> None:
        with ExitStack() as leaked:
            for _ in range(2 * FILES):
                with suppress(TimeoutError):
                    connection = leaked.enter_context(socket.create_connection((instance.address, 2379), 3))
                    if context:
                        leaked.enter_context(context.wrap_socket(connection, server_hostname=instance.address))
                if stop.is_set():
                    return
            stop.wait()

    with ThreadPoolExecutor(1) as pool:
        leaking = pool.submit(leak)
        try:
            yield
        finally:
            stop.set()
            leaking.result()


def verdict(instance) -> str:
    return summary_of(instance).get("verdict", "")


def test_in_plain_text(make_lab) -> None:
    lab = make_lab(instances=1, settings=QUICK, pace=PACE, **FEW_FILES)
    (only,) = wait_until(lab.instances, 60, "an instance")
    wait_until(lambda: verdict(only).startswith("Healthy"), 60, "health", 1)
    with out_of_files(only):
        wait_until(lambda: metrics(only).get(PROBLEM), 60, "the problem, without an operator", 1)
        done = on_machine(lab, only, "status", "--check")
        assert done.stdout.startswith(f"Degraded: new clients cannot connect to {only.id}: etcd has too many open")
        assert "Clients are served" not in done.stdout
        assert done.returncode == 3
    wait_until(lambda: verdict(only).startswith("Healthy"), 60, "health", 1)


def test_in_production(tmp_path, etcd_binary) -> None:
    with production_lab(tmp_path, etcd_binary, **FEW_FILES) as production:
        before = {each.id: each.etcd_pids for each in production.lab.instances()}
        full, other, _ = production.lab.instances()
        with out_of_files(full, production.lab.tls):
            wait_until(lambda: "too many open files" in verdict(other), 60, "the cause", 1)
            said = production.type("etcd-asg-agent status --check", code=3)
            assert said.startswith(f"Degraded: new clients cannot connect to {full.id}: etcd has too many open")
            assert "Clients are served" not in said
        production.wait_healthy()
        assert {each.id: each.etcd_pids for each in production.lab.instances()} == before
