"""The lab's Network Load Balancer: follows its emulated target group, checks the targets, and routes connections.

The caller of `settle` and `health` holds the cloud's lock. Each health check runs in a thread of its own.
"""

import http.client
import math
import socket
import ssl
import threading
import time
from collections.abc import Collection, Mapping
from contextlib import AbstractContextManager, closing
from dataclasses import dataclass, replace
from typing import Any

from lab.aws import target_health
from lab.aws.target_health import Rules, State, Target
from lab.machines.machine import ETCD_PORT, Machine
from lab.routing.forwarder import Forwarder, Routes
from lab.spec import LabError, Pace


@dataclass(frozen=True)
class Check:
    """One health check."""

    protocol: str
    address: str
    port: int
    path: str
    codes: str
    timeout_s: float

    def passes(self) -> bool:
        """Run the check. Like AWS, accept any certificate."""
        connection = http.client.HTTPConnection(self.address, self.port, timeout=self.timeout_s)
        if self.protocol == "HTTPS":
            trusting = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            trusting.check_hostname, trusting.verify_mode = False, ssl.CERT_NONE
            connection = http.client.HTTPSConnection(self.address, self.port, timeout=self.timeout_s, context=trusting)

        try:
            with closing(connection):
                connection.connect()
                if self.protocol == "TCP":
                    return True
                connection.request("GET", self.path, headers={"User-Agent": "ELB-HealthChecker/2.0"})
                with connection.getresponse() as response:
                    response.read()
                    return target_health.matches(self.codes, response.status)
        except OSError, ValueError, http.client.HTTPException:
            return False


class Balancer:
    """Carries the traffic of one target group: moto's `group`."""

    def __init__(self, address: str, group: Any, lock: AbstractContextManager[Any], pace: Pace) -> None:
        """Listen on etcd's port at `address`, and on a free port of localhost, which every certificate names."""
        try:
            listeners = socket.create_server((address, ETCD_PORT)), socket.create_server(("127.0.0.1", 0))
        except OSError as error:
            raise LabError(f"the load balancer cannot listen on {address}:{ETCD_PORT} ({error.strerror})") from None

        self.local_port: int = listeners[1].getsockname()[1]
        self.group = group
        self._lock = lock
        self.forwarder = Forwarder(listeners)
        self._rules = _rules(group, pace)
        self._targets: dict[str, Target] = {}
        self._ports: dict[str, int] = {}
        self._check_at: dict[str, float] = {}
        """When each target is checked next. Infinite while a check runs."""

    def settle(self, machines: Mapping[str, Machine], now: float, pace: Pace) -> None:
        """Follow the registrations, start the checks that are due, and tell the forwarder where connections go."""
        rules = self._rules = _rules(self.group, pace)
        powered = {name: each for name, each in machines.items() if each.powered}
        self._follow_registrations(machines.keys() - powered, now)
        for name, target in self._targets.items():
            if target.is_in_use(rules, now) and now >= self._check_at.get(name, now):
                self._start_check(name, powered.get(name), now, pace)
        chosen = target_health.chosen(self._targets, rules, now)
        self.forwarder.routes = Routes(
            {name: (powered[name].address, self._ports[name]) if name in powered else None for name in chosen},
            target_health.cut_off(self._targets, rules, now),
            pace.idle_connection_s,
        )

    def health(self) -> dict[str, State]:
        """Return the state of every instance that was ever registered."""
        now = time.monotonic()
        return {name: each.state(self._rules, now) for name, each in self._targets.items()}

    def _follow_registrations(self, stopped: Collection[str], now: float) -> None:
        """Begin and end targets. A stopped instance stays registered, but is not used until it starts again."""
        ports = {name: int(each["Port"]) for name, each in self.group.targets.items() if name not in stopped}
        self._ports |= ports
        for name in ports:
            if name not in self._targets or self._targets[name].deregistered_at <= now:
                self._targets[name] = Target(now)
        for name, target in self._targets.items():
            if name not in ports and target.deregistered_at > now:
                self._targets[name] = replace(target, deregistered_at=now)

    def _start_check(self, name: str, machine: Machine | None, now: float, pace: Pace) -> None:
        check = _check(self.group, machine.address, self._ports[name]) if machine else None
        if check and machine and machine.frozen and check.protocol == "TCP":
            check = None  # this computer's kernel would accept the connection, but a hung instance's does not

        next_at = now + int(self.group.health_check_interval_seconds) * pace.balancer_second_s
        registered_at = self._targets[name].registered_at

        def run() -> None:
            passed = check is not None and check.passes()
            with self._lock:
                self._check_at[name] = next_at
                if self._targets[name].registered_at == registered_at:
                    self._targets[name] = self._targets[name].checked(passed, self._rules, time.monotonic())

        self._check_at[name] = math.inf
        threading.Thread(target=run, name="health-check", daemon=True).start()


def _check(group: Any, address: str, traffic_port: int) -> Check:
    """Return the group's health check. Its timeout is not scaled, because the agents do not answer faster."""
    port = traffic_port if group.health_check_port == "traffic-port" else int(group.health_check_port)
    codes = getattr(group, "matcher", {}).get("HttpCode", "200-399")
    path = group.health_check_path or "/"
    timeout_s = int(group.health_check_timeout_seconds)
    return Check(group.health_check_protocol, address, port, path, codes, timeout_s)


def _rules(group: Any, pace: Pace) -> Rules:
    def seconds(attribute: str) -> float:
        return int(group.attributes.get(attribute, 0)) * pace.balancer_second_s

    return Rules(
        healthy_threshold=int(group.healthy_threshold_count),
        unhealthy_threshold=int(group.unhealthy_threshold_count),
        registration_s=pace.target_initial_s,
        lag_s=pace.target_lag_s,
        deregistration_s=seconds("deregistration_delay.timeout_seconds"),
        resets_deregistered=group.attributes.get("deregistration_delay.connection_termination.enabled") == "true",
        resets_unhealthy=group.attributes.get("target_health_state.unhealthy.connection_termination.enabled")
        != "false",
        unhealthy_draining_s=seconds("target_health_state.unhealthy.draining_interval_seconds"),
    )
