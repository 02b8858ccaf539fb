"""The install page's bucket policy and alarms are those of the Terraform module."""

import json
import re
import subprocess

from tests.kit.alarm_rules import MODULE, TERMS, arguments, modules_alarms
from tests.kit.manual.pages import blocks_to_run

ON_THE_PAGE = {"${aws_s3_bucket.this.arn}": "arn:aws:s3:::acme-etcd", "${local.root}": "prod/"}
ONLY_WITH_OBJECT_LOCK = "LocksHoldForAdministrators"


def modules_statements():
    text = (MODULE / "bucket.tf").read_text().partition('data "aws_iam_policy_document" "bucket"')[2]
    text = re.sub(r"(?<!\{)aws_s3_bucket\.this\.arn", r'"${\g<0>}"', text.partition("\n}\n")[0])
    for reference, value in ON_THE_PAGE.items():
        text = text.replace(reference, value)

    for block in re.findall(r"^  (?:dynamic \"statement\"|statement) \{.*?^  \}", text, re.MULTILINE | re.DOTALL):
        given = {name: json.loads(value) for name, value in arguments(block).items() if name != "for_each"}
        statement = {"Sid": given["sid"], "Effect": given["effect"], "Principal": given["type"]}
        statement |= {"Action": given["actions"], "Resource": given["resources"]}
        if "test" in given:
            (value,) = given["values"]
            statement["Condition"] = {given["test"]: {given["variable"]: value}}
        yield statement


def test_the_bucket_has_the_modules_policy():
    (block,) = blocks_to_run("install.md#4-create-the-bucket-and-the-key")
    (policy,) = re.findall(r"cat >bucket-policy.json <<'END'\n(.*?)\nEND", block.script, re.DOTALL)
    expected = [each for each in modules_statements() if each["Sid"] != ONLY_WITH_OBJECT_LOCK]
    assert json.loads(policy)["Statement"] == expected


def pages_alarms():
    (block,) = blocks_to_run("install.md#13-create-the-alarms")
    printing = 'aws() { if [ "$2" = put-metric-alarm ]; then echo "$*"; fi; }\n'
    calls = subprocess.check_output(["bash", "-c", printing + block.script], text=True).splitlines()
    options = ({name.replace("-", "_"): value for name, value in re.findall(r"--(\S+) (\S+)", call)} for call in calls)
    return {
        given["alarm_name"].removeprefix("prod-etcd-"): {term: given[term] for term in TERMS if term in given}
        for given in options
    }


def test_the_alarms_are_the_modules_but_for_the_one_that_the_page_names():
    expected = modules_alarms()
    del expected["member-missing"]
    assert pages_alarms() == expected
