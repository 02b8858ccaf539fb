"""Switches for the ways in which the real AWS is stricter or slower than moto. All are off by default.

A switch is written as `name`, or as `name=value` if the table lists values. `always` marks a rule that AWS always
enforces. The other switches are states that AWS is sometimes in.

To add one, add an entry to `SWITCHES`. If it answers a request in place of moto, also add a function to
`aws/refusals/ec2.py`.
"""

import textwrap
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from lab.capacity_units import UNITS


@dataclass(frozen=True)
class Switch:
    """One entry of `SWITCHES`."""

    text: str
    """What AWS does while the switch is on, for `lab up --help`."""
    values: tuple[str, ...] = ()
    """The values allowed after `name=`. Empty: the switch takes no value."""
    always: bool = False
    """Whether AWS always behaves this way."""


SWITCHES: Mapping[str, Switch] = {
    "max-results-with-tags": Switch(
        "EC2 refuses MaxResults together with a `tag:` filter in API version 2016-09-15", always=True
    ),
    "ten-tag-filters": Switch("DescribeInstances with more than ten `tag:` filters finds nothing", always=True),
    "rule-descriptions": Switch(
        "EC2 refuses an apostrophe, among others, in the description of a security group or rule", always=True
    ),
    "s3-denied": Switch("a Deny in the bucket's policy refuses the instances' role every request"),
    "impaired-zone": Switch(
        "DescribeInstances fails unless it asks for instance IDs alone, none of them in this zone", ("a", "b", "c")
    ),
    "slow-targets": Switch("load balancer targets take a while to become healthy, and to drain", always=True),
    "slow-restores": Switch("S3 takes a while to restore an object from an archive storage class", always=True),
    "capacity-unit": Switch(
        "the desired capacity of groups counts weights (an instance has 2), vCPUs (2) or MiB of memory (1024)",
        tuple(UNITS),
    ),
    "zone-down": Switch(
        "groups launch nothing in this zone, and its volumes can be neither created, attached nor detached",
        ("a", "b", "c"),
    ),
    "stuck-creating": Switch("new volumes stay `creating`"),
    "stuck-attaching": Switch("AttachVolume succeeds, and the volume stays `attaching`"),
    "stuck-detaching": Switch("volumes stay `detaching` unless they are forced, also after a termination"),
    "volume-error": Switch("CreateVolume succeeds, and the volume ends in the state `error`"),
    "volume-limit": Switch("CreateVolume fails with VolumeLimitExceeded"),
    "attachment-limit": Switch("AttachVolume fails with AttachmentLimitExceeded"),
    "device-taken": Switch("the first device name that each instance asks for is in use, though no listing shows it"),
}

ALWAYS = tuple(name for name, switch in SWITCHES.items() if switch.always)
"""The rules that AWS always enforces, which `all` enables."""


def read(wanted: Iterable[str]) -> dict[str, str]:
    """Return the enabled switches with their values. Raise ValueError for the first invalid one."""
    on = dict[str, str]()
    for each in wanted:
        if each == "all":
            on |= dict.fromkeys(ALWAYS, "")
            continue
        name, _, value = each.partition("=")
        if name not in SWITCHES:
            raise ValueError(f"no refusal {name!r}; there are {', '.join(map(_usage, SWITCHES))} and all")
        values = SWITCHES[name].values
        if value not in (values or ("",)):
            raise ValueError(f"{name} takes {'one of ' + ', '.join(values) if values else 'no value'}, not {value!r}")
        on[name] = value

    return on


def is_zone_down(zone: str, on: Mapping[str, str]) -> bool:
    """Return whether `zone-down` names this availability zone."""
    return zone[-1:] == on.get("zone-down")


def help_text() -> str:
    """Return the table as help text."""
    indented = textwrap.TextWrapper(80, initial_indent=" " * 6, subsequent_indent=" " * 6)
    return "\n".join(f"  {_usage(name)}\n{indented.fill(switch.text)}" for name, switch in SWITCHES.items())


def _usage(name: str) -> str:
    """Return a switch as it is typed, with its allowed values."""
    values = SWITCHES[name].values
    return f"{name}={'|'.join(values)}" if values else name
