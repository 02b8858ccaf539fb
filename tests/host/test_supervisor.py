"""Both supervisors: at most one etcd runs, the next agent finds it, and an unclear state is unknown.

The process supervisor runs a stub for etcd. The systemd supervisor calls a stub for `systemctl`, which reads its
answers from a file and records its calls.
"""

import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path

import pytest

from agent.host.supervisor_process import ProcessSupervisor
from agent.host.supervisor_systemd import SystemdSupervisor, environment_file
from agent.model.faults import Refused, Unavailable
from agent.model.host.disk import EtcdRunning, EtcdStopped
from agent.model.known import UnknownReason
from agent.system.clock import SystemClock
from tests.host.supervisors import agent, agents, environment
from tests.kit.checkout import ROOT
from tests.kit.crash_points import deaths
from tests.kit.etcd.calls import unavailable
from tests.kit.etcd.cluster import wait_until

PATIENT = timedelta(seconds=10)
ETCD = f"""#!{sys.executable} -SE
import os, signal, sys, time
with open("started", "a") as file:
    print(os.getpid(), file=file)
if "STUB_EXIT" in os.environ:
    sys.exit(int(os.environ["STUB_EXIT"]))
if "STUB_DEAF" in os.environ:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
with open("environment", "w") as file:
    print(*sorted(f"{{key}}={{value}}" for key, value in os.environ.items()), sep="\\n", file=file)
print("I am etcd", flush=True)
time.sleep(60)
"""


@pytest.fixture
def root(tmp_path: Path) -> Iterator[Path]:
    root = tmp_path / "root"
    root.mkdir()
    binary = tmp_path / "etcd"
    binary.write_text(ETCD)
    binary.chmod(0o755)
    yield root
    for pid in started(root):
        if is_stub(pid, root):
            os.kill(pid, signal.SIGKILL)
    for each in agents:
        wait_until(partial(stopped, each), "timed out")
    agents.clear()


def stopped(supervisor: ProcessSupervisor) -> bool:
    return isinstance(supervisor.state(), EtcdStopped)


def started(root: Path) -> list[int]:
    """Return the process ID of every stub that ran here."""
    try:
        return [int(line) for line in (root / "started").read_text().split()]
    except FileNotFoundError:
        return []


def is_stub(pid: int, root: Path) -> bool:
    try:
        return Path(f"/proc/{pid}/cwd").resolve() == root.resolve()
    except OSError:
        return False


def wait_until_it_runs(root: Path, times: int = 1) -> None:
    wait_until(lambda: len(started(root)) == times, "timed out")


# ---- a child process ------------------------------------------------------------------------------------------------


def test_start_run_stop(root: Path) -> None:
    supervisor = agent(root)
    supervisor.start(environment(root))
    wait_until_it_runs(root)
    assert supervisor.state() == EtcdRunning(started(root)[0])
    wait_until(lambda: "I am etcd" in (root / "etcd.log").read_text(), "timed out")
    supervisor.stop(PATIENT)
    assert supervisor.state() == EtcdStopped(-signal.SIGTERM)


def test_etcd_has_its_own_session_and_inherits_no_settings(root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "secret")
    monkeypatch.setenv("ETCD_NAME", "the agent's own")
    agent(root).start(environment(root, ETCD_ELECTION_TIMEOUT="1000"))
    wait_until_it_runs(root)
    pid = started(root)[0]
    assert os.getsid(pid) == pid
    wait_until(lambda: "ETCD_ELECTION_TIMEOUT=1000" in (root / "environment").read_text(), "timed out")
    told = (root / "environment").read_text()
    assert "PATH=" in told
    assert "AWS_" not in told
    assert "ETCD_NAME" not in told


@pytest.mark.parametrize("code", [0, 1, 3])
def test_the_exit_code_of_a_child_is_known_and_it_leaves_no_zombie(root: Path, code: int) -> None:
    supervisor = agent(root)
    supervisor.start(environment(root, STUB_EXIT=str(code)))
    wait_until(lambda: supervisor.state() == EtcdStopped(code), "timed out")
    assert not Path(f"/proc/{started(root)[0]}").exists()
    supervisor.start(environment(root, STUB_EXIT=str(code)))


def test_the_next_agent_adopts_it_and_can_stop_it(root: Path) -> None:
    agent(root).start(environment(root))
    wait_until_it_runs(root)
    second = agent(root)
    assert second.state() == EtcdRunning(started(root)[0])
    second.stop(PATIENT)
    assert second.state() == EtcdStopped(None)


@pytest.mark.parametrize("hint", ["", "not a number", "1", "OURS", "999999999"])
def test_it_is_found_whatever_the_lock_file_says(root: Path, hint: str) -> None:
    agent(root).start(environment(root))
    wait_until_it_runs(root)
    (root / "etcd.lock").write_text(hint.replace("OURS", str(os.getpid())))
    assert agent(root).state() == EtcdRunning(started(root)[0])


def test_a_reused_process_id_is_not_trusted(root: Path) -> None:
    other = subprocess.Popen(["sleep", "30"])
    try:
        (root / "etcd.lock").write_text(f"{other.pid}\n")
        assert agent(root).state() == EtcdStopped(None)
        agent(root).stop(PATIENT)
        assert other.poll() is None
    finally:
        other.kill()
        other.wait()


def test_a_second_start_is_refused_while_the_first_runs(root: Path) -> None:
    supervisor = agent(root)
    supervisor.start(environment(root))
    wait_until_it_runs(root)
    for each in (supervisor, agent(root)):
        with pytest.raises(Refused, match="already"):
            each.start(environment(root))
    assert len(started(root)) == 1


def test_reading_the_state_never_blocks_a_start(root: Path) -> None:
    supervisors = [agent(root) for _ in range(3)]
    agent(root).start(environment(root, STUB_EXIT="0"))
    for number in range(2, 12):
        wait_until(lambda: isinstance(supervisors[0].state(), EtcdStopped), "timed out")
        supervisors[number % 3].start(environment(root, STUB_EXIT="0"))
        wait_until_it_runs(root, number)


def test_an_etcd_that_ignores_sigterm_is_killed_after_the_timeout(root: Path) -> None:
    supervisor = agent(root)
    supervisor.start(environment(root, STUB_DEAF="1"))
    wait_until((root / "environment").exists, "timed out")
    before = time.monotonic()
    supervisor.stop(timedelta(seconds=0.5))
    assert 0.5 <= time.monotonic() - before < 30
    assert supervisor.state() == EtcdStopped(-signal.SIGKILL)


def test_a_frozen_etcd_is_killed_after_the_timeout(root: Path) -> None:
    supervisor = agent(root)
    supervisor.start(environment(root))
    wait_until_it_runs(root)
    os.kill(started(root)[0], signal.SIGSTOP)
    assert supervisor.state() == EtcdRunning(started(root)[0])
    supervisor.stop(timedelta(seconds=0.3))
    assert isinstance(supervisor.state(), EtcdStopped)


def test_a_binary_that_is_missing_or_cannot_run_is_refused(root: Path) -> None:
    (root.parent / "etcd").write_bytes(b"\x7fELF-no")
    with pytest.raises(Refused, match="Exec format error"):
        agent(root).start(environment(root))
    (root.parent / "etcd").unlink()
    with pytest.raises(Refused, match=r"set etcd\.binary"):
        agent(root).start(environment(root))
    assert agent(root).state() == EtcdStopped(None)


def test_a_log_that_cannot_be_written_is_refused(root: Path) -> None:
    (root / "etcd.log").mkdir()
    with pytest.raises(Refused, match="Is a directory"):
        agent(root).start(environment(root))
    assert agent(root).state() == EtcdStopped(None)


START = """
from tests.host.supervisors import agent, environment
from pathlib import Path
root = Path(root)
supervisor = agent(root)
GO:
supervisor.start(environment(root))
"""


def test_a_start_that_is_killed_at_any_step_never_leads_to_two_etcds(root: Path) -> None:
    states = set()
    for _ in deaths(START, root):
        following = agent(root)
        wait_until(partial(knows, following), "timed out")  # a fresh fork has no environment yet
        was = following.state()
        if isinstance(was, EtcdRunning):
            with pytest.raises(Refused):
                following.start(environment(root))
        else:
            following.start(environment(root))
        wait_until_it_runs(root)
        assert following.state() == EtcdRunning(started(root)[0])
        states.add(type(was))
        following.stop(PATIENT)
        (root / "started").unlink()
    assert states == {EtcdStopped, EtcdRunning}


def knows(supervisor: ProcessSupervisor) -> bool:
    try:
        supervisor.state()
    except Unavailable:
        return False
    return True


def test_an_etcd_outlives_a_killed_agent(root: Path) -> None:
    script = START.replace("GO:", "") + "import os, signal; os.kill(os.getpid(), signal.SIGKILL)"
    done = subprocess.run([sys.executable, "-c", f"root = {str(root)!r}\n{script}"], check=False, env={
        **os.environ, "PYTHONPATH": "."}, cwd=ROOT)  # fmt: skip
    assert done.returncode == -signal.SIGKILL
    wait_until_it_runs(root)
    assert agent(root).state() == EtcdRunning(started(root)[0])


def test_the_next_agent_learns_the_signal_if_the_kernel_tells_it(root: Path) -> None:
    first, second = agent(root), agent(root)
    first.start(environment(root))
    wait_until_it_runs(root)
    os.kill(second.state().pid, signal.SIGKILL)
    wait_until(partial(stopped, first), "timed out")  # it reaps the process, as init would
    tells = tuple(map(int, re.findall(r"\d+", os.uname().release)[:2])) >= (6, 15)
    assert second.state().exit_code in ({-9} if tells else {-9, None})


# ---- systemd --------------------------------------------------------------------------------------------------------

SYSTEMCTL = """#!/bin/sh
cd "$(dirname "$0")"
echo "$*" >> asked
[ -e "slow-$1" ] && sleep 30
if [ -e "error-$1" ]; then cat "error-$1" >&2; exit 1; fi
case "$1" in
show) cat state ;;
start | stop) [ -e "then-$1" ] && cp "then-$1" state ;;
esac
exit 0
"""
RUNNING = {"ActiveState": "active", "SubState": "running", "MainPID": "4711"}
NEVER_RAN = {
    "LoadState": "loaded",
    "ActiveState": "inactive",
    "SubState": "dead",
    "MainPID": "0",
    "ExecMainStatus": "0",
    "ExecMainExitTimestampMonotonic": "0",
}
ENDED = {"ExecMainExitTimestampMonotonic": "123456"}


class Systemctl:
    """The stub's answers, and the calls that it recorded."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.path = folder / "systemctl"
        self.path.write_text(SYSTEMCTL)
        self.path.chmod(0o755)
        self.says()

    def says(self, file: str = "state", **properties: str) -> None:
        reads = {"EnvironmentFiles": f"{self.folder}/etcd.env (ignore_errors=no)"}
        told = reads | NEVER_RAN | properties
        (self.folder / file).write_text("".join(f"{key}={value}\n" for key, value in told.items()))

    def fails(self, verb: str, words: str) -> None:
        (self.folder / f"error-{verb}").write_text(words)

    def asked(self) -> list[str]:
        lines = (self.folder / "asked").read_text().splitlines()
        return [line for line in lines if not line.startswith("show")]

    def supervisor(self) -> SystemdSupervisor:
        return SystemdSupervisor(self.folder, SystemClock(), systemctl=str(self.path))


@pytest.fixture
def systemctl(tmp_path: Path) -> Systemctl:
    return Systemctl(tmp_path)


@pytest.mark.parametrize(
    ("properties", "state"),
    [
        (NEVER_RAN, EtcdStopped(None)),
        (RUNNING, EtcdRunning(4711)),
        (RUNNING | {"ActiveState": "activating", "SubState": "start"}, EtcdRunning(4711)),
        (RUNNING | {"ActiveState": "deactivating"}, EtcdRunning(4711)),
        (RUNNING | {"ActiveState": "reloading"}, EtcdRunning(4711)),
        (RUNNING | {"LoadState": "masked", "EnvironmentFiles": ""}, EtcdRunning(4711)),
        (ENDED, EtcdStopped(0)),
        (ENDED | {"ActiveState": "failed", "ExecMainStatus": "1"}, EtcdStopped(1)),
        (ENDED | {"ActiveState": "failed", "ExecMainStatus": "9", "ExecMainCode": "2"}, EtcdStopped(-9)),
    ],
    ids=["never ran", "active", "starting", "stopping", "reloading", "masked", "exit 0", "exit 1", "signal 9"],
)
def test_the_state_of_a_unit(systemctl: Systemctl, properties: dict[str, str], state: object) -> None:
    systemctl.says(**properties)
    assert systemctl.supervisor().state() == state


def test_a_masked_unit_is_known_while_its_etcd_runs(systemctl: Systemctl) -> None:
    supervisor = systemctl.supervisor()
    for load_state, is_named in (("masked", True), ("loaded", False)):
        systemctl.says(**RUNNING | {"LoadState": load_state, "MainPID": "99999999"})  # no such process, so no cache
        supervisor.state()
        assert ("systemctl unmask etcd.service" in supervisor.why_cannot_start()) is is_named


@pytest.mark.parametrize(("result", "out_of_memory"), [("oom-kill", True), ("signal", None)])
def test_systemd_names_a_kill_for_memory(systemctl: Systemctl, result: str, out_of_memory: bool | None) -> None:
    systemctl.says(**ENDED, ActiveState="failed", ExecMainStatus="9", ExecMainCode="2", Result=result)
    assert systemctl.supervisor().state().out_of_memory is out_of_memory


@pytest.mark.parametrize(
    ("properties", "error", "message"),
    [
        *(({"LoadState": load}, Refused, f"etcd.service is {load}") for load in ("not-found", "bad-setting", "error")),
        ({"ActiveState": "activating", "SubState": "auto-restart"}, Unavailable, "Restart=no"),
        ({"ActiveState": "activating", "SubState": "start-pre"}, Unavailable, None),
    ],
)
def test_a_unit_without_a_clear_state_is_an_error(
    systemctl: Systemctl, properties: dict[str, str], error: type[Exception], message: str | None
) -> None:
    systemctl.says(**properties)
    with pytest.raises(error, match=message):
        systemctl.supervisor().state()


def test_a_unit_that_runs_another_folders_member_is_refused(systemctl: Systemctl) -> None:
    """After a change of etcd.data_root alone, the empty new folder must not look like a lost disk."""
    for properties in (NEVER_RAN, RUNNING):
        systemctl.says(**properties, EnvironmentFiles="/var/lib/etcd/etcd.env (ignore_errors=no)")
        with pytest.raises(Refused, match=r"reads /var/lib/etcd/etcd.env and not .* was etcd.data_root changed\?"):
            systemctl.supervisor().state()
    with (systemctl.folder / "state").open("a") as file:
        file.write(f"EnvironmentFiles={systemctl.folder}/etcd.env (ignore_errors=no)\n")
    assert systemctl.supervisor().state() == EtcdRunning(4711), "it reads both"


def test_systemd_is_asked_again_only_after_a_while_or_once_that_etcd_has_exited(systemctl: Systemctl) -> None:
    class Stopwatch(SystemClock):
        time = SystemClock().now()

        def now(self) -> datetime:
            return self.time

    clock = Stopwatch()
    supervisor = SystemdSupervisor(systemctl.folder, clock, systemctl=str(systemctl.path))
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as etcd:
        running = RUNNING | {"MainPID": str(etcd.pid)}
        systemctl.says(**running)
        assert supervisor.state() == EtcdRunning(etcd.pid)
        systemctl.says(**running, LoadState="not-found")
        assert supervisor.state() == EtcdRunning(etcd.pid)
        clock.time += timedelta(seconds=30)
        for _ in range(2):
            with pytest.raises(Refused, match="not-found"):
                supervisor.state()

        systemctl.says(**running)
        assert supervisor.state() == EtcdRunning(etcd.pid)
        systemctl.says(**ENDED)
        etcd.kill()
        os.waitid(os.P_PID, etcd.pid, os.WEXITED | os.WNOWAIT)  # it stays a zombie
        assert supervisor.state() == EtcdStopped(0)


def test_the_same_file_may_have_another_name(systemctl: Systemctl, tmp_path_factory: pytest.TempPathFactory) -> None:
    link = tmp_path_factory.mktemp("elsewhere") / "etcd"
    link.symlink_to(systemctl.folder)
    systemctl.says(EnvironmentFiles=f"{link}/etcd.env (ignore_errors=yes)")
    assert systemctl.supervisor().state() == EtcdStopped(None)


@pytest.mark.parametrize("text", ["", "hello", "LoadState=loaded\n", "MainPID=x\n"])
def test_a_malformed_answer_is_unknown(systemctl: Systemctl, text: str) -> None:
    (systemctl.folder / "state").write_text(text)
    with unavailable(UnknownReason.MALFORMED):
        systemctl.supervisor().state()


def test_a_start_writes_the_environment_first_and_waits_for_a_process(systemctl: Systemctl) -> None:
    systemctl.says("then-start", **RUNNING)
    supervisor = systemctl.supervisor()
    supervisor.start({"ETCD_NAME": "i-0a", "ETCD_DATA_DIR": "/var/lib/etcd/data"})
    assert systemctl.asked() == ["reset-failed etcd.service", "start --no-block etcd.service"]
    file = systemctl.folder / "etcd.env"
    told = ['AGENT_ETCD_BINARY="etcd"', 'ETCD_DATA_DIR="/var/lib/etcd/data"', 'ETCD_NAME="i-0a"']
    assert file.read_text().splitlines() == told
    assert file.stat().st_mode & 0o777 == 0o600
    assert supervisor.state() == EtcdRunning(4711)


def test_an_agent_that_stops_does_not_wait_for_a_start_that_systemd_has_queued(systemctl: Systemctl) -> None:
    supervisor = SystemdSupervisor(
        systemctl.folder, SystemClock(), systemctl=str(systemctl.path), agent_stops=lambda: True
    )
    with pytest.raises(Unavailable, match=r"leaves the start of etcd\.service to systemd"):
        supervisor.start({})
    after_the_start = (systemctl.folder / "asked").read_text().partition("start --no-block etcd.service\n")[2]
    assert len(after_the_start.splitlines()) == 2, "one poll, of the state and of the last exit"


def test_a_start_while_it_runs_is_refused_and_changes_nothing(systemctl: Systemctl) -> None:
    systemctl.says(**RUNNING)
    with pytest.raises(Refused, match="already"):
        systemctl.supervisor().start({})
    assert systemctl.asked() == []
    assert not (systemctl.folder / "etcd.env").exists()


def test_a_stop_waits_for_the_end(systemctl: Systemctl) -> None:
    systemctl.says(**RUNNING)
    systemctl.says("then-stop", **ENDED)
    supervisor = systemctl.supervisor()
    supervisor.stop(PATIENT)
    assert systemctl.asked() == ["stop --no-block etcd.service"]
    assert supervisor.state() == EtcdStopped(0)
    supervisor.stop(PATIENT)
    assert len(systemctl.asked()) == 1


def test_a_stop_that_does_not_finish_is_unknown(systemctl: Systemctl) -> None:
    systemctl.says(**RUNNING)
    with pytest.raises(Unavailable, match="still runs"):
        systemctl.supervisor().stop(timedelta(seconds=0.3))


@pytest.mark.parametrize(
    "words", ["Failed to start etcd.service: Access denied", "Interactive authentication required."]
)
@pytest.mark.parametrize("verb", ["start", "stop"])
def test_a_denied_call_is_refused_with_a_hint(systemctl: Systemctl, verb: str, words: str) -> None:
    systemctl.fails(verb, words)
    supervisor = systemctl.supervisor()
    if verb == "stop":
        systemctl.says(**RUNNING)
    with pytest.raises(Refused, match="polkit"):
        supervisor.start({}) if verb == "start" else supervisor.stop(PATIENT)


@pytest.mark.parametrize(
    ("words", "kind"),
    [
        ("Failed to connect to bus: No such file or directory", Unavailable),
        ("System has not been booted with systemd as init system (PID 1). Can't operate.", Unavailable),
        ("Failed to start etcd.service: Unit etcd.service not found.", Refused),
        ("Failed to start etcd.service: Unit etcd.service is masked.", Refused),
        ("something new", Unavailable),
    ],
)
def test_systemctls_errors_are_classified(systemctl: Systemctl, words: str, kind: type[Exception]) -> None:
    systemctl.fails("start", words)
    with pytest.raises(kind):
        systemctl.supervisor().start({})


def test_a_systemctl_that_does_not_answer_is_unknown(systemctl: Systemctl, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("agent.host.supervisor_systemd.CALL_TIMEOUT", timedelta(seconds=0.3))
    (systemctl.folder / "slow-show").touch()
    with unavailable(UnknownReason.TIMEOUT):
        systemctl.supervisor().state()


def test_without_systemd_it_is_refused(tmp_path: Path) -> None:
    with pytest.raises(Refused, match="No such file"):
        SystemdSupervisor(tmp_path, SystemClock(), systemctl=str(tmp_path / "none")).state()


def test_the_environment_file_is_quoted_as_systemd_reads_it() -> None:
    assert environment_file({"A": "plain"}) == 'A="plain"\n'
    assert environment_file({"A": 'a "b" \\ $c `d` #e'}) == 'A="a \\"b\\" \\\\ \\$c \\`d\\` #e"\n'
    with pytest.raises(Refused, match="more than one line"):
        environment_file({"A": "a\nETCD_FORCE_NEW_CLUSTER=true"})
