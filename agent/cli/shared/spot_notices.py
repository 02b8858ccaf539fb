"""Asks the voters' agents whether their instances have a spot interruption notice, which EC2's listing lacks."""

from __future__ import annotations

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from urllib.parse import urlsplit

from agent.model.etcd.cluster import Member
from agent.model.faults import try_read
from agent.model.ids import MemberId
from agent.model.known import known_or
from agent.settings.kinds import Address
from agent.wiring.clients import Wiring
from agent.wiring.status_client import read_agent_status


def reports_notice(status: object, instance: str) -> bool:
    """Return whether this is the `/status` of that instance's agent, and has a notice."""
    match status:
        case {"instance": name, "observation": {"spot": {"action": _}}}:
            return bool(name == instance)
        case _:
            return False


def with_spot_notice(clients: Wiring, voters: Sequence[Member]) -> frozenset[MemberId]:
    """Return the voters whose agents report a notice. If an agent does not answer, no notice is known."""
    settings, me = clients.settings, clients.me.instance

    def has_notice(voter: Member) -> bool:
        host = urlsplit(voter.peer_urls[0]).hostname or ""
        there = Address(known_or(try_read(partial(clients.agent_address, host)), host), settings.http.listen.port)
        asked = settings if voter.name == me else replace(settings, http=replace(settings.http, listen=there))
        return reports_notice(try_read(partial(read_agent_status, asked)), voter.name)

    with ThreadPoolExecutor(len(voters)) as pool:
        return frozenset(each.id for each, found in zip(voters, pool.map(has_notice, voters), strict=True) if found)
