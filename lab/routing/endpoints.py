"""How clients reach a lab's cluster: the Terraform module's load balancer, a hosted zone, and a name server.

The caller of every method but `start` holds the cloud's lock.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager
from dataclasses import replace
from typing import Any

from moto.elbv2.models import elbv2_backends
from moto.route53.models import route53_backends

from lab.addresses import Block
from lab.aws.foundation import client
from lab.aws.target_health import State
from lab.etcd.members import METRICS_PORT
from lab.machines.machine import ETCD_PORT, Machine
from lab.routing.balancer import Balancer
from lab.spec import ACCOUNT, DOMAIN, REGION, ZONE_ID, LabSpec
lazy from lab.routing import name_server  # only the labs that need dnspython load it

HEALTH_CHECK = {
    "HealthCheckProtocol": "HTTP",
    "HealthCheckPort": str(METRICS_PORT),
    "HealthCheckPath": "/readyz",
    "Matcher": {"HttpCode": "200"},
    "HealthCheckIntervalSeconds": 5,
    "HealthCheckTimeoutSeconds": 3,
    "HealthyThresholdCount": 2,
    "UnhealthyThresholdCount": 2,
}
ATTRIBUTES = {
    "deregistration_delay.timeout_seconds": "30",
    "deregistration_delay.connection_termination.enabled": "true",
}
"""With `HEALTH_CHECK`, the target group of the Terraform module. A test keeps them equal."""
BALANCER_TTL_S = 60
SERVED_TYPES = ("A", "AAAA", "SRV")


class Endpoints:
    """The load balancer and the name server of a lab, as far as its spec asks for them."""

    def __init__(self, block: Block, spec: Callable[[], LabSpec]) -> None:
        self._block = block
        self._spec = spec
        self.balancer: Balancer | None = None
        self._aws_name = ""
        self._name_server: tuple[str, int] | None = None

    def start(self, aws: str, subnets: Mapping[str, str], lock: AbstractContextManager[Any]) -> list[str]:
        """Create the resources in the emulated AWS, and start serving. Return the target groups for the groups."""
        spec = self._spec()
        if spec.name_server or spec.balancer:
            self._start_name_server(aws)
        if not spec.balancer:
            return []
        made, arn = _create_balancer(aws, spec, list(subnets.values()))
        self._aws_name = made["DNSName"]
        group = elbv2_backends[ACCOUNT][REGION].target_groups[arn]
        self.balancer = Balancer(self._block.balancer, group, lock, spec.pace)
        return [arn]

    def settle(self, machines: Mapping[str, Machine], now: float, lock: AbstractContextManager[Any]) -> None:
        """Route connections. A lab without a balancer of its own carries the newest for etcd, such as Terraform's."""
        spec = self._spec()
        groups = tuple(elbv2_backends[ACCOUNT][REGION].target_groups.values())
        used = [group for group in groups if group.load_balancer_arns and str(group.port) == str(ETCD_PORT)]
        if used and not spec.balancer:
            self.balancer = self.balancer or Balancer(self._block.balancer, used[-1], lock, spec.pace)
            self.balancer.group = used[-1]
        if self.balancer:
            self.balancer.settle(machines, now, spec.pace)

    def _start_name_server(self, aws: str) -> None:
        def records() -> Iterator[name_server.Record]:
            if self._aws_name:
                yield name_server.Record(self._aws_name, "A", BALANCER_TTL_S, (self._block.balancer,))
            for zone in tuple(route53_backends[ACCOUNT]["aws"].zones.values()):
                for each in (record_set for record_set in tuple(zone.rrsets) if record_set.type in SERVED_TYPES):
                    alias = (each.alias_target or {}).get("DNSName", "")
                    yield name_server.Record(each.name, str(each.type), int(each.ttl or 0), tuple(each.records), alias)

        _create_zone(aws)
        resolver = name_server.Resolver(records, lambda: self._spec().pace.missing_name_s)
        self._name_server = self._block.name_server, name_server.serve(self._block.name_server, resolver)

    def health_in(self, target_group: str) -> Mapping[str, State] | None:
        """Return the states of a target group's targets, or None if the balancer does not use that group."""
        return self.balancer.health() if self.balancer and self.balancer.group.arn == target_group else None

    def describe(self) -> dict[str, Any]:
        """Return their entries in the lab's status."""
        spec = self._spec()
        balancer = self.balancer
        scheme = "http" if spec.settings.get("tls", {}).get("mode", "off") == "off" else "https"
        described = balancer and {
            "url": f"{scheme}://localhost:{balancer.local_port}",
            "name": spec.balancer_name,
            "address": self._block.balancer,
            "target_group": balancer.group.arn,
            "targets": balancer.health(),
            "chosen": sorted(balancer.forwarder.routes.chosen),
            "connections": balancer.forwarder.connections(),
        }
        return {"balancer": described, "name_server": self._name_server}


def with_certificate_names(spec: LabSpec) -> LabSpec:
    """Return the spec with the balancer's name added to `tls.names`, as the Terraform module does."""
    tls = spec.settings.get("tls", {})
    if not (spec.balancer and "ca" in (tls.get("mode"), tls.get("also"))):
        return spec
    given = str(tls.get("names", "")).replace(",", " ").split()
    names = ",".join(dict.fromkeys([*given, spec.balancer_name]))
    return replace(spec, settings={**spec.settings, "tls": {**tls, "names": names}})


def _create_zone(aws: str) -> None:
    """Create the hosted zone. Its ID is fixed, so that the agents' settings can name it before the lab starts."""
    made = client("route53", aws).create_hosted_zone(Name=DOMAIN, CallerReference="lab")["HostedZone"]
    zones = route53_backends[ACCOUNT]["aws"].zones
    zones[ZONE_ID] = zones.pop(made["Id"].rpartition("/")[2])
    zones[ZONE_ID].resource_id = ZONE_ID


def _create_balancer(aws: str, spec: LabSpec, subnets: list[str]) -> tuple[dict[str, Any], str]:
    """Create the balancer with its target group, listener and name. Return its description and the group's ARN."""
    elb = client("elbv2", aws)
    name = f"{spec.cluster}-etcd"
    (made,) = elb.create_load_balancer(Name=name, Type="network", Scheme="internal", Subnets=subnets)["LoadBalancers"]
    group = elb.create_target_group(Name=name, Protocol="TCP", Port=ETCD_PORT, VpcId=made["VpcId"], **HEALTH_CHECK)
    arn = group["TargetGroups"][0]["TargetGroupArn"]
    attributes = [{"Key": key, "Value": value} for key, value in ATTRIBUTES.items()]
    elb.modify_target_group_attributes(TargetGroupArn=arn, Attributes=attributes)
    forward = [{"Type": "forward", "TargetGroupArn": arn}]
    elb.create_listener(LoadBalancerArn=made["LoadBalancerArn"], Protocol="TCP", Port=ETCD_PORT, DefaultActions=forward)
    alias = {"DNSName": made["DNSName"], "HostedZoneId": made["CanonicalHostedZoneId"], "EvaluateTargetHealth": True}
    change = {"Action": "CREATE", "ResourceRecordSet": {"Name": spec.balancer_name, "Type": "A", "AliasTarget": alias}}
    client("route53", aws).change_resource_record_sets(HostedZoneId=ZONE_ID, ChangeBatch={"Changes": [change]})
    return made, arn
