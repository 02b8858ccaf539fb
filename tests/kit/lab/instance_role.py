"""The policy of the instance role in a lab, and the calls that it denied."""

import json
import re
from dataclasses import dataclass
from typing import Any

from lab.client import Lab
from lab.spec import ROLE

KMS_KEY = "arn:aws:kms:eu-west-1:123456789012:key/11111111-2222-3333-4444-555555555555"


@dataclass(frozen=True)
class RolePolicy:
    """The role's policy in the emulated AWS."""

    lab: Lab

    def statements(self) -> list[dict[str, Any]]:
        found = self.lab.aws("iam").get_role_policy(RoleName=ROLE, PolicyName=ROLE)["PolicyDocument"]
        statements: list[dict[str, Any]] = (json.loads(found) if isinstance(found, str) else found)["Statement"]
        return statements

    def put(self, statements: list[dict[str, Any]]) -> None:
        document = json.dumps({"Version": "2012-10-17", "Statement": statements})
        self.lab.aws("iam").put_role_policy(RoleName=ROLE, PolicyName=ROLE, PolicyDocument=document)

    def add_the_one_named_in(self, error: str) -> None:
        """Follow the advice of a denied command."""
        (statement,) = re.findall(r"was denied: .*?add (\{.*?\}) to the instance role", error)
        self.put([*self.statements(), json.loads(statement)])

    def without(self, sid: str) -> None:
        left = [each for each in self.statements() if each["Sid"] != sid]
        assert len(left) == len(self.statements()) - 1
        self.put(left)


def denials(lab: Lab) -> list[str]:
    """Return the calls of instances that were denied."""
    return [
        f"{call['operation']} {call['resource']}"
        for call in lab.calls()
        if call["status"] == 403 and call["caller"].startswith("i-")
    ]
