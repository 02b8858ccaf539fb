"""The lab's load balancer carries connections as a Network Load Balancer does."""

import os
import shutil
import socket
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

from lab.client import Instance, Lab
from lab.spec import LabError, LabSpec
from tests.kit.lab.group import terminate_in_group
from tests.kit.lab.harness import running_lab, wait_until

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]

NEEDS_NFT = [
    pytest.mark.root,
    pytest.mark.skipif(os.geteuid() != 0 or not shutil.which("nft"), reason="needs root and nft"),
]
ECHO = (sys.executable, str(Path(__file__).with_name("echo_target.py")), "{folder}")
SPEC = LabSpec(instances=0, agent_command=ECHO, etcd=sys.executable, balancer=True, terminate_hook_s=3600).with_pace(
    boot_s=0, pending_s=0, target_initial_s=0, target_lag_s=0, balancer_second_s=0.02
)


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[Lab]:
    """Two healthy targets."""
    with running_lab(SPEC, tmp_path / "lab") as lab:
        group = lab.balancer().target_group
        lab.aws("elbv2").modify_target_group(TargetGroupArn=group, HealthCheckPort="8080", HealthCheckPath="/well")
        lab.scale(2)
        wait_until(lambda: list(health(lab).values()) == ["healthy"] * 2, 60, "two healthy targets")
        yield lab


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


def health(lab: Lab) -> dict[str, str]:
    found = lab.aws("elbv2").describe_target_health(TargetGroupArn=lab.balancer().target_group)
    return {each["Target"]["Id"]: each["TargetHealth"]["State"] for each in found["TargetHealthDescriptions"]}


def wait_state(lab: Lab, instance: Instance, state: str | None) -> None:
    wait_until(lambda: health(lab).get(instance.id) == state, 60, f"{instance.id} to be {state}")


def set_attribute(lab: Lab, key: str, value: str) -> None:
    group, attributes = lab.balancer().target_group, [{"Key": key, "Value": value}]
    lab.aws("elbv2").modify_target_group_attributes(TargetGroupArn=group, Attributes=attributes)


def connect(lab: Lab, stack: ExitStack) -> tuple[socket.socket, str]:
    """Return a new connection, and the instance that it reached."""
    connection = stack.enter_context(socket.create_connection((lab.balancer().address, 2379), timeout=60))
    return connection, connection.recv(100).decode()


def connect_to(lab: Lab, stack: ExitStack, instance: Instance) -> socket.socket:
    return next(each for each, reached in (connect(lab, stack) for _ in range(100)) if reached == instance.id)


def reached(lab: Lab) -> set[str]:
    with ExitStack() as stack:
        return {connect(lab, stack)[1] for _ in range(40)}


def echoes(connection: socket.socket) -> bool:
    connection.sendall(b"x")
    return connection.recv(1) == b"x"


def wait_reset(connection: socket.socket) -> None:
    with pytest.raises(ConnectionResetError):
        connection.recv(1)


def test_an_unhealthy_target_loses_its_connections_unless_the_balancer_fails_open(lab: Lab, stack: ExitStack) -> None:
    one, other = lab.instances()
    to_one, to_other = connect_to(lab, stack, one), connect_to(lab, stack, other)
    (one.folder / "sick").touch()
    wait_reset(to_one)
    assert health(lab) == {one.id: "unhealthy", other.id: "healthy"}
    assert reached(lab) == {other.id}

    (other.folder / "sick").touch()
    wait_state(lab, other, "unhealthy")
    assert reached(lab) == {one.id, other.id}
    assert echoes(to_other)

    (one.folder / "sick").unlink()
    wait_reset(to_other)


def test_without_connection_termination_an_unhealthy_target_keeps_its_connections(lab: Lab, stack: ExitStack) -> None:
    one, other = lab.instances()
    set_attribute(lab, "target_health_state.unhealthy.connection_termination.enabled", "false")
    set_attribute(lab, "target_health_state.unhealthy.draining_interval_seconds", "360000")
    connection = connect_to(lab, stack, one)
    (one.folder / "sick").touch()
    wait_state(lab, one, "unhealthy.draining")
    assert reached(lab) == {other.id}
    assert echoes(connection)
    set_attribute(lab, "target_health_state.unhealthy.draining_interval_seconds", "1")
    wait_reset(connection)


@pytest.mark.parametrize(("verb", "undo"), [("freeze", "thaw"), pytest.param("isolate", "heal", marks=NEEDS_NFT)])
def test_a_silent_target_is_reset_and_returns(lab: Lab, stack: ExitStack, verb: str, undo: str) -> None:
    one, other = lab.instances()
    connection = connect_to(lab, stack, one)
    lab.act(one.id, verb)
    wait_reset(connection)
    assert reached(lab) == {other.id}
    lab.act(one.id, undo)
    wait_state(lab, one, "healthy")
    assert echoes(connect_to(lab, stack, one))


def test_a_terminating_instance_drains_before_its_hook_starts(lab: Lab, stack: ExitStack) -> None:
    one, other = lab.instances()
    lab.change(pace={"balancer_second_s": 0.2})
    set_attribute(lab, "deregistration_delay.timeout_seconds", "3000")
    lab.aws("autoscaling").suspend_processes(AutoScalingGroupName="lab", ScalingProcesses=["Launch"])
    connection = connect_to(lab, stack, one)
    terminate_in_group(lab, one)
    assert health(lab) == {one.id: "draining", other.id: "healthy"}
    assert reached(lab) == {other.id}
    assert echoes(connection)
    assert lab.instance(one.id).lifecycle == "Terminating"

    set_attribute(lab, "deregistration_delay.timeout_seconds", "1")
    wait_reset(connection)
    wait_until(lambda: lab.instance(one.id).lifecycle == "Terminating:Wait", 60, "the terminating hook")
    assert health(lab) == {other.id: "healthy"}


def test_a_terminated_target_reaches_its_hook(lab: Lab) -> None:
    gone = lab.terminate(lab.instances()[0].id)
    wait_until(lambda: lab.instance(gone).lifecycle == "Terminating:Wait", 60, "the terminating hook")


def test_an_instance_is_registered_after_its_launching_hook_and_used_after_a_delay(lab: Lab, stack: ExitStack) -> None:
    autoscaling, hook = lab.aws("autoscaling"), {"AutoScalingGroupName": "lab", "LifecycleHookName": "launching"}
    autoscaling.put_lifecycle_hook(
        **hook, LifecycleTransition="autoscaling:EC2_INSTANCE_LAUNCHING", HeartbeatTimeout=3600
    )
    lab.scale(3)
    (new,) = wait_until(lambda: [each for each in lab.instances() if each.lifecycle == "Pending:Wait"], 60, "the hook")
    assert new.id not in health(lab)

    lab.change(pace={"target_initial_s": 3600})
    autoscaling.complete_lifecycle_action(**hook, InstanceId=new.id, LifecycleActionResult="CONTINUE")
    wait_state(lab, new, "initial")
    assert reached(lab) == {each.id for each in lab.instances()} - {new.id}
    lab.change(pace={"target_initial_s": 0})
    wait_state(lab, new, "healthy")
    assert echoes(connect_to(lab, stack, new))


def test_a_stopped_instance_is_unused_even_while_the_balancer_fails_open(lab: Lab) -> None:
    one, other = lab.instances()
    lab.stop(one.id)
    (other.folder / "sick").touch()
    wait_until(lambda: health(lab) == {one.id: "unused", other.id: "unhealthy"}, 60, "no healthy target")
    assert lab.balancer().chosen == [other.id]
    lab.start_again(one.id)
    wait_state(lab, one, "healthy")


def test_an_idle_connection_is_reset_at_its_next_data_and_keepalives_are_activity(lab: Lab, stack: ExitStack) -> None:
    (kept, _), (idle, _) = connect(lab, stack), connect(lab, stack)
    kept.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option in (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL):
        kept.setsockopt(socket.IPPROTO_TCP, option, 1)
    lab.change(pace={"idle_connection_s": 5})
    wait_until(lambda: sum(lab.balancer().connections.values()) == 1, 60, "the idle connection to be forgotten")
    assert echoes(kept)
    idle.sendall(b"x")
    wait_reset(idle)


def test_a_stream_larger_than_all_buffers_arrives_whole_with_its_end(lab: Lab, stack: ExitStack) -> None:
    connection, _ = connect(lab, stack)
    sent = os.urandom(32 << 20)

    def send() -> None:
        connection.sendall(sent)
        connection.shutdown(socket.SHUT_WR)

    with ThreadPoolExecutor() as pool:
        sending = pool.submit(send)
        is_whole = b"".join(iter(lambda: connection.recv(1 << 16), b"")) == sent
        sending.result()
    assert is_whole


def test_a_lab_has_no_balancer_unless_it_asks(cloud: Lab) -> None:
    assert cloud.aws("elbv2").describe_load_balancers()["LoadBalancers"] == []
    with pytest.raises(LabError, match="without a load balancer"):
        cloud.balancer()
