"""Examples with TLS: certificates of the agents' own authority, and members with other TLS settings."""

from datetime import timedelta
from typing import Any

from agent.model.bucket.generation import Report
from agent.model.host.certificates import Authorities, IssuedCertificates
from agent.model.ids import InstanceId
from agent.model.settings.shared_settings import ServingMember, SharedSettings
from tests.kit.examples.cluster import IPS, LONG_AGO, MEMBERS, NOW, SILENT, A, B, C, Example, empty_report, peer

OLD, BOTH, NEW = Authorities((1,), 1), Authorities((1, 2), 1), Authorities((2,), 2)
DAY = timedelta(days=1)


def certified(example: Example, **changes: Any) -> Example:
    """Set `tls.mode = "ca"`, with fresh certificates from the current authority."""
    example = example.with_policy(issues_certificates=True)
    seen: dict[str, Any] = {"issued": issued(example.observed.me.instance), "authorities": OLD, **changes}
    return example.seeing(**seen)


def issued(
    name: InstanceId, authorities: Authorities = OLD, age: timedelta = DAY, left: timedelta = 6 * DAY
) -> IssuedCertificates:
    return IssuedCertificates(authorities, name, IPS[name], NOW - age, NOW + left, NOW + 3000 * DAY)


def trusts(**numbers: int | tuple[int, ...]) -> dict[Any, frozenset[int]]:
    members = {"a": A, "b": B, "c": C}
    return {MEMBERS[members[k]]: frozenset((v,) if isinstance(v, int) else v) for k, v in numbers.items()}


def cut_off(example: Example, *serving: SharedSettings) -> Example:
    members = tuple(ServingMember(name, each) for name, each in zip((A, B), serving, strict=False))
    return example.seeing(membership=SILENT, serving=members).remembering(no_quorum_since=LONG_AGO)


def over_tls(name: InstanceId, mode: str = "files") -> Report:
    return empty_report(name, peer_url=peer(name).replace("http:", "https:"), tls_mode=mode)
