"""How an operator's machine gets to the instances: by which login, and through which ports."""

from enum import StrEnum

from agent.model.units import all_of

LOGIN_TAG = "etcd-asg-agent:login"
"""The tag of an Auto Scaling group that says how operators log in to its instances. Its value is a `Login`.

Neither a viewer nor an operator may read the roles and security groups that would show it.
"""


class Login(StrEnum):
    """How operators log in to a group's instances."""

    SESSION_MANAGER = "session-manager"
    SSH = "ssh"
    NONE = "none"
    UNKNOWN = "unknown"  # the group lacks the tag, or it has another value

    @classmethod
    def from_tag(cls, value: str | None) -> Login:
        return next((login for login in cls if login == value), cls.UNKNOWN)


def how_to_open(*ports: int) -> str:
    """Return the advice for ports of the instances that are closed to the machine on which a command runs."""
    named = f"port{'s' if len(ports) > 1 else ''} {all_of(map(str, ports))}"
    return f"open {named} to this machine in the instances' security group (the Terraform module's `operators` does)"
