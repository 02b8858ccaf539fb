"""Which changes of the account would hinder a replacement or a recovery, and which would not."""

from dataclasses import replace

import pytest

from agent.model.aws.bucket_rules import BucketRules, HarmfulRule, RuleEffect
from agent.model.aws.healing import Need, findings
from agent.model.aws.prerequisites import Prerequisites, Subnet, Template
from agent.model.known import Unknown, UnknownReason
from tests.kit.examples.prerequisites import (
    CLIENTS,
    GROUP,
    LAUNCHING,
    TAGS,
    TEMPLATE,
    TERMINATING,
    WELL,
    WITHOUT_IMAGE,
    with_group,
    with_template,
)

DENIED = Unknown(UnknownReason.DENIED, "no")
RULE = HarmfulRule("tidy", "acme", RuleEffect.DELETES, "objects")
ARCHIVING = replace(RULE, effect=RuleEffect.ARCHIVES)
DELETED_SUBNET = Subnet("subnet-b", exists=False)

BARRING = {
    "image ami-1 of launch template prod (version 1) is deregistered": WITHOUT_IMAGE,
    "no longer shared, or hidden by the account's Allowed AMIs": WITHOUT_IMAGE,
    "is disabled": with_template(image_state="disabled"),
    "(version 1) does not exist": with_group(templates=(replace(TEMPLATE, exists=False),), tags=frozenset()),
    "security group sg-1": with_template(missing_security_groups=("sg-1",)),
    "key pair ann": with_template(missing_key_pairs=("ann",)),
    "disables the instance metadata": with_template(serves_metadata=False),
    "subnet-b of group prod does not exist": with_group(subnets=(DELETED_SUBNET,)),
    "gets no certificate": replace(WELL, authority_fault="CA 1 is gone"),
    "cannot be read (disabled)": replace(WELL, record_fault="disabled"),
}
HINDERING = {
    "suspended Terminate, so it would not replace": with_group(suspended=frozenset({"Terminate", "AZRebalance"})),
    "would get no clients": with_group(suspended=frozenset({"AddToLoadBalancer"})),
    "may not start": with_group(templates=(TEMPLATE, Template("arm", exists=False))),
    "subnet-b": with_group(subnets=(Subnet("subnet-a"), DELETED_SUBNET)),
    "no free address": with_group(subnets=(Subnet("subnet-a", is_full=True),)),
    "without the tag etcd-cluster=prod": with_group(tags=frozenset()),
    "lost its lifecycle hook 'terminating'": replace(with_group(hooks=(LAUNCHING,)), named_hooks=("terminating",)),
    "'leaving' of autoscaling.hooks": replace(WELL, named_hooks=("launching", "leaving")),
    "clients/0a was detached": with_group(target_groups=()),
    "recoveries stop": replace(WELL, rules=BucketRules(records=RULE, old_records=RULE)),
    "can be restored only for a time": replace(WELL, rules=BucketRules(old_records=ARCHIVING)),
    "only backup": replace(WELL, rules=BucketRules(snapshots=RULE)),
    "a replay stops": replace(WELL, rules=BucketRules(log=RULE)),
}
HARMLESS = {
    "the module's setup": WELL,
    "a hook that an idle group may have": replace(WELL, named_hooks=("leaving",), has_idle_groups=True),
    "other processes": with_group(suspended=frozenset({"AZRebalance", "InstanceRefresh"})),
    "a group that never had hooks or targets": with_group(
        name="bare", hooks=(), target_groups=(), suspended=frozenset({"AddToLoadBalancer"})
    ),
    "a renamed hook": with_group(hooks=(LAUNCHING, replace(TERMINATING, name="leaving"))),
    "another target group": with_group(target_groups=(f"{CLIENTS}b",)),
    "a target group that the agents took over": replace(with_group(target_groups=()), own_target_groups=(CLIENTS,)),
    "a tag from the template": with_group(tags=frozenset(), templates=(replace(TEMPLATE, tags=TAGS),)),
    "a tag of AWS": replace(WELL, discovery_tags=frozenset({("aws:autoscaling:groupName", "prod")})),
}


@pytest.mark.parametrize("said", BARRING | HINDERING)
def test_a_change_gives_one_finding(said):
    (finding,) = findings((BARRING | HINDERING)[said].after(WELL.attachments))
    assert said in str(finding)
    assert finding.bars_successors == (said in BARRING)


@pytest.mark.parametrize("case", HARMLESS)
def test_a_harmless_state_gives_none(case):
    assert findings(HARMLESS[case].after(WELL.attachments)) == ()


@pytest.mark.parametrize(
    ("seen", "parts"),
    [
        (Prerequisites(DENIED, DENIED, DENIED, DENIED), 4),
        (with_group(templates=DENIED, subnets=DENIED, hooks=DENIED, tags=frozenset()), 3),
        (with_template(image_state=DENIED, missing_security_groups=DENIED, missing_key_pairs=DENIED), 3),
    ],
)
def test_what_was_not_read_is_unknown(seen, parts):
    seen = replace(seen, named_hooks=("launching",)).after(WELL.attachments)
    assert findings(seen) == ()
    assert len(seen.unread) == parts


@pytest.mark.parametrize(
    ("members_are_well", "unwell", "resumes"),
    [(True, (), True), (False, (), False), (True, ("i-1",), False), (True, DENIED, False)],
)
def test_processes_are_resumed_only_if_no_instance_would_be_terminated(members_are_well, unwell, resumes):
    seen = with_group(suspended=frozenset({"HealthCheck"}), unwell=unwell)
    (finding,) = findings(seen, members_are_well=members_are_well)
    assert ("resume-processes" in finding.fix) == resumes


def test_a_serving_member_that_is_marked_as_unhealthy_gets_a_way_out():
    seen = with_group(suspended=frozenset({"ReplaceUnhealthy"}), unwell=("i-1",))
    (finding,) = findings(seen, members_are_well=True)
    assert "`aws autoscaling set-instance-health --instance-id i-1 --health-status Healthy`" in finding.fix


def test_a_shared_template_is_named_once_and_before_a_milder_finding():
    (broken,) = WITHOUT_IMAGE.known_groups
    groups = (replace(GROUP, suspended=frozenset({"Launch"})), replace(broken, name="b"), replace(broken, name="c"))
    assert [each.check for each in findings(Prerequisites(groups))] == [Need.TEMPLATE, Need.PROCESSES]


def test_a_template_that_was_not_read_may_set_any_tag():
    unread = Template("prod", is_read=False)
    seen = replace(with_group(templates=(unread,)), discovery_tags=frozenset({("team", "db")}))
    assert findings(seen) == ()
    assert seen.unread_templates == (unread,)
