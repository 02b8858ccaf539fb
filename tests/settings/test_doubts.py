"""What a release ignored or misread, and still ran with, keeps that meaning and gets a warning."""

import pytest

from agent.settings import loading
from agent.settings.problems import SettingsError
from agent.settings.schema import DECLARED

MINIMUM = {"ETCD_ASG_AGENT__CLUSTER__NAME": "prod", "ETCD_ASG_AGENT__STORAGE__BUCKET": "acme-etcd"}


@pytest.mark.parametrize(
    ("variable", "meant"),
    [
        ("ETCD_ASG_AGENT_CLUSTER_NAME", "ETCD_ASG_AGENT__CLUSTER__NAME"),
        ("ETCD_ASG_AGENT_STORAGE__PREFIX", "ETCD_ASG_AGENT__STORAGE__PREFIX"),
        ("etcd_asg_agent__storage__prefix", "ETCD_ASG_AGENT__STORAGE__PREFIX"),
        ("ETCD_ASG_AGENT_BUCKET", "ETCD_ASG_AGENT__STORAGE__BUCKET"),
        ("ETCD_ASG_AGENT_KMS_KEY_ID", "ETCD_ASG_AGENT__SECTION__KEY"),  # three sections have it
        ("ETCD_ASG_AGENT_PASSWORD", "ETCD_ASG_AGENT__SECTION__KEY"),
    ],
)
def test_a_misspelt_variable_stays_ignored(variable, meant):
    settings = loading.load(None, MINIMUM | {variable: "hunter2"})
    assert settings == loading.load(None, MINIMUM)
    (warning,) = map(str, settings.doubts)
    assert f"{variable} is ignored" in warning
    assert meant in warning
    assert "hunter2" not in warning


def test_other_variables_get_no_warning():
    assert loading.load(None, MINIMUM | {"ETCD_ASG_AGENT_CLUSTER": "prod", "ETCD_NAME": "a"}).doubts == ()


def test_a_missing_setting_names_the_variable_that_is_ignored():
    with pytest.raises(SettingsError) as raised:
        loading.load(None, {"ETCD_ASG_AGENT_CLUSTER_NAME": "prod"})
    named = {each.key: "ETCD_ASG_AGENT_CLUSTER_NAME is ignored" in each.expected for each in raised.value.problems}
    assert named == {"cluster.name": True, "storage.bucket": False}


@pytest.mark.parametrize(
    ("key", "text", "read_as", "cause"),
    [
        ("discovery.tags", "Key=a,Value=b", {"Key": "a", "Value": "b"}, "two names"),
        ("discovery.tags", '{ key = "a", value = "b" }', {"key": "a", "value": "b"}, "two names"),
        ("discovery.tags", "[{Key=a,Value=b}]", {"[{Key": "a", "Value": "b}]"}, "two names"),
        ("discovery.tags", "Name=tag:a,Values=b", {"Name": "tag:a", "Values": "b"}, "two names"),
        ("discovery.tags", "Key=a,Values=b", {"Key": "a", "Values": "b"}, "two names"),
        ("discovery.tags", "Name=a,Value=b", {"Name": "a", "Value": "b"}, "two names"),
        ("discovery.tags", "a=b,a=c", {"a": "c"}, "given twice"),
        ("discovery.tags", 'a="b"', {"a": '"b"'}, "quotes"),
        ("discovery.tags", '["a=b"]', {'["a': 'b"]'}, "brackets"),
        ("discovery.tags", "a=b c=d", {"a": "b c=d"}, "only a comma"),
        ("etcd.extra", "aa=1;bb=2", {"aa": "1;bb=2"}, "only a comma"),
        ("storage.prefix", "'etcd'", "'etcd'", "part of every key"),
        ("tls.names", "a.example, 10.0.0.1", "a.example, 10.0.0.1", "IP address"),
        ("etcd.auto_compaction_retention", "500ms", "500ms", "never compacts"),
    ],
)
def test_a_misread_value_keeps_its_meaning(key, text, read_as, cause):
    settings = loading.load(None, MINIMUM | {DECLARED[key].variable: text})
    assert settings.plain(key) == read_as
    (doubt,) = settings.doubts
    assert doubt.found.startswith(f"{key} (environment {DECLARED[key].variable}) is read as")
    assert cause in doubt.consequence


@pytest.mark.parametrize("text", ["Name=etcd,team=a b", "key=a", "a=b=c", "a=it's"])
def test_ordinary_tags_get_no_warning(text):
    assert loading.load(None, MINIMUM, {"discovery.tags": text}).doubts == ()


def test_an_overridden_value_gets_no_warning():
    variables = MINIMUM | {"ETCD_ASG_AGENT__DISCOVERY__TAGS": "Key=a,Value=b"}
    assert loading.load(None, variables, {"discovery.tags": "a=b"}).doubts == ()
