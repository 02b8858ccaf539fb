"""AWS's share of an outage, by phase. `make bench` models these delays, and `make aws-check` measures them."""

from dataclasses import dataclass
from enum import Enum


@dataclass(frozen=True)
class Assumed:
    what: str
    seconds: int
    least: int
    most: int
    source: str


class Delay(Assumed, Enum):
    NOTICE = (
        "the group notices a stopped or terminated instance",
        *(60, 0, 120),
        "users' logs, with 0 s and 84 s",
    )
    IMPAIRED = (
        "the group lists a hung instance as unhealthy",
        *(490, 300, 600),
        "EC2 showed `impaired` after 252 s and 362 s in the captures of radkawar/stackd; the group's 180 s are a guess",
    )
    BOOT = (
        "from a launch to the agent's start",
        *(60, 30, 120),
        "ADMIN magazine 65/2021, for other images",
    )
    FIRST_CHECK = (
        "a new instance in service passes the group's first health check",
        *(75, 0, 80),
        "70 s and 80 s in those captures; a launching hook may absorb it",
    )
    DEREGISTRATION = (
        "the group deregisters a target, before its terminating hook",
        *(30, 30, 30),
        "the module's deregistration delay",
    )
    SHUTDOWN = (
        "`shutting-down` of a working instance",
        *(40, 20, 60),
        "21-41 s in those captures",
    )
    SHUTDOWN_WHEN_STOPPED = (
        "`shutting-down` of a stopped instance",
        *(5, 5, 5),
        "a guess: it has no system to shut down",
    )
    POWER_OFF = (
        "`shutting-down` of a hung instance",
        *(300, 240, 300),
        "EC2's FAQ on Nitro, and a report in kubernetes-retired/kube-deploy",
    )
    FORCED_REBOOT = (
        "EC2 forces the reboot of a hung instance",
        *(240, 240, 300),
        "EC2's guide on rebooting an instance says a few minutes, and formerly said four",
    )
    REGISTRATION = (
        "a new target gets clients",
        *(90, 30, 180),
        "reports in kubernetes-sigs/aws-load-balancer-controller: 90-180 s in 2021, much faster since 2024",
    )
    HEALTH_CHECKS = (
        "a registered target passes its health checks again",
        *(10, 10, 10),
        "the module's two checks",
    )
