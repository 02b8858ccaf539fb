"""Builds the `Policy`: the settings that rules read.

A field of `Policy` that is named like a setting without its section gets that setting's value: `client_port` gets
`etcd.client_port`. So such a new setting needs no change here. Only the fields with another name or a derived value
are listed.
"""

from dataclasses import fields
from typing import Any

from agent import __version__
from agent.model.aws.dns import PLAIN_SERVICE, TLS_SERVICE, DnsNames
from agent.model.policy import Policy
from agent.settings.schema import DECLARED, Settings


def policy(settings: Settings) -> Policy:
    """Return the settings that decisions depend on."""
    return Policy(
        cluster=settings.cluster.name,
        agent_version=__version__,
        client_scheme=settings.scheme,
        discovery_tags=settings.discovery.tags,
        trouble_interval=settings.timing.trouble_fleet_interval,
        patient_trouble_interval=settings.timing.patient_trouble_fleet_interval,
        restart_backoff_max=settings.timing.etcd_restart_backoff_max,
        snapshot_interval=settings.snapshots.interval,
        quota_bytes=settings.etcd.quota_backend_bytes,
        etcd_extra=settings.etcd.extra,
        defragment_share=settings.maintenance.defragment_percent / 100,
        maintenance_after=settings.maintenance.after,
        maintenance_window=settings.maintenance.window,
        dns=_dns_names(settings),
        issues_certificates=settings.tls.uses("ca"),
        plain_text_chosen=settings.tls.mode == "off" and "tls.mode" in settings.given,
        tls_also=settings.tls.also,
        login_user=settings.auth.user,
        certificate_names=_certificate_names(settings),
        **_with_same_name(settings),
    )


def _with_same_name(settings: Settings) -> dict[str, Any]:
    """Return the value for each field of Policy that has the name of a setting, by that name."""
    names = {policy_field.name for policy_field in fields(Policy)}
    matching = [declaration for declaration in DECLARED.values() if declaration.name in names]
    values = {declaration.name: settings.value(declaration.key) for declaration in matching}
    assert len(values) == len(matching), "a field of Policy is named like settings in two sections"
    return values


def _dns_names(settings: Settings) -> DnsNames | None:
    """Return the DNS names that the leader's agent publishes, or None if it publishes none."""
    if not settings.dns.name:
        return None

    # There is an SRV service for each scheme that etcd answers. With `tls.also = "off"`, it answers both.
    answered = {PLAIN_SERVICE: settings.tls.uses("off"), TLS_SERVICE: settings.tls.mode != "off"}
    services = tuple(service for service in answered if answered[service])
    return DnsNames(f"{settings.dns.name}.", settings.dns.ttl, services)


def _certificate_names(settings: Settings) -> tuple[str, ...]:
    """Return `tls.names`, then `dns.name` and a wildcard for the names below it, without duplicates."""
    dns = settings.dns.name
    names = [name.strip() for name in settings.tls.names.split(",") if name.strip()]
    return tuple(dict.fromkeys([*names, *([dns, f"*.{dns}"] if dns else [])]))
