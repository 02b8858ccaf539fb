"""The Elastic Load Balancing client against moto: it registers and deregisters this instance, and no other."""

import pytest

from agent.aws.elbv2 import Elbv2
from agent.interfaces import TargetGroups
from agent.model.aws.targets import TargetGroup
from agent.model.faults import Refused, Unavailable
from agent.model.ids import InstanceId
from tests.aws.resources import new_instance, new_target_group
from tests.kit.aws.moto_server import DROP, Calls, Gateway, asg_answer, asg_error, client

calls = Calls()


@pytest.fixture(scope="module")
def me(gateway: Gateway) -> InstanceId:
    return new_instance()


@pytest.fixture
def group(gateway: Gateway) -> str:
    gateway.clear()
    calls.clear()
    return new_target_group()


@pytest.fixture
def targets(me: InstanceId, group: str) -> TargetGroups:
    return Elbv2(calls.aws(), me, (group,))


def test_only_this_instance_is_changed(targets: TargetGroups, group: str, me: InstanceId, gateway: Gateway) -> None:
    other = new_instance()
    client("elbv2").register_targets(TargetGroupArn=group, Targets=[{"Id": other}])
    targets.register(group)
    targets.register(group)
    assert targets.groups()[0].registered == {me, other}
    assert not gateway.requests("RegisterTargets.*Port"), "the group's own port applies"
    targets.deregister(group)
    assert calls.take() == ["RegisterTargets", "RegisterTargets", "DescribeTargetHealth", "DeregisterTargets"]
    assert targets.groups() == (TargetGroup(group, frozenset({other}), frozenset({other})),)


def test_which_states_count_as_registered_and_healthy(targets: TargetGroups, gateway: Gateway) -> None:
    members = "".join(
        f"<member><Target><Id>{target}</Id><Port>2379</Port></Target>"
        f"<TargetHealth><State>{state}</State><Reason>{reason}</Reason></TargetHealth></member>"
        for target, state, reason in (
            ("i-healthy", "healthy", ""),
            ("i-new", "initial", "Elb.RegistrationInProgress"),
            ("i-sick", "unhealthy", "Target.FailedHealthChecks"),
            ("i-idle", "unused", "Target.NotInUse"),
            ("i-leaving", "draining", "Target.DeregistrationInProgress"),
            ("i-left", "unused", "Target.NotRegistered"),
        )
    )
    result = f"<TargetHealthDescriptions>{members}</TargetHealthDescriptions>"
    gateway.spoil("DescribeTargetHealth", 200, asg_answer("DescribeTargetHealth", result))
    (found,) = targets.groups()
    assert found.registered == {"i-healthy", "i-new", "i-sick", "i-idle"}
    assert found.healthy == {"i-healthy"}


@pytest.mark.parametrize(("status", "body"), [(503, b""), (200, b"<html>welcome</html>")])
def test_all_groups_are_read_or_none(me: InstanceId, group: str, gateway: Gateway, status: int, body: bytes) -> None:
    targets = Elbv2(calls.aws(), me, both := (group, new_target_group()))
    assert tuple(each.arn for each in targets.groups()) == both
    gateway.spoil("DescribeTargetHealth", status, body, skip=1)
    with pytest.raises(Unavailable):
        targets.groups()


def test_a_missing_group_names_the_setting(targets: TargetGroups, group: str) -> None:
    client("elbv2").delete_target_group(TargetGroupArn=group)
    for request in (targets.groups, lambda: targets.register(group), lambda: targets.deregister(group)):
        with pytest.raises(Refused, match=r"^.*TargetGroupNotFound.*check load_balancer\.target_groups.*$"):
            request()


def test_a_denial_names_the_statement_and_not_the_setting(targets: TargetGroups, group: str, gateway: Gateway) -> None:
    gateway.spoil(".", 403, asg_error("AccessDenied"), times=2)
    statement = '"Sid":"RegisterTargets","Effect":"Allow","Action":"elasticloadbalancing:RegisterTargets"'
    with pytest.raises(Refused, match=f'{statement},"Resource":"{group}"') as refusal:
        targets.register(group)
    assert "load_balancer.target_groups" not in str(refusal.value)
    with pytest.raises(Refused, match=r'"Sid":"SeeTargets".*:DescribeTargetHealth","Resource":"\*"'):
        targets.groups()


def test_a_write_without_an_answer_is_not_repeated(targets: TargetGroups, group: str, gateway: Gateway) -> None:
    for operation, write in (("RegisterTargets", targets.register), ("DeregisterTargets", targets.deregister)):
        gateway.spoil(operation, DROP, after=True)
        with pytest.raises(Unavailable):
            write(group)
        assert len(gateway.requests(operation)) == 1
