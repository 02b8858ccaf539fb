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
from agent.settings.kinds import Address
from agent.settings.schema import Settings
from agent.wiring.status_client import read_agent_status


def with_spot_notice(settings: Settings, me: str, voters: Sequence[Member]) -> frozenset[MemberId]:
    """Return the voters whose agents report a notice. If an agent does not answer, no notice is known."""

    def has_notice(voter: Member) -> bool:
        there = Address(urlsplit(voter.peer_urls[0]).hostname or "", settings.http.listen.port)
        asked = settings if voter.name == me else replace(settings, http=replace(settings.http, listen=there))
        match try_read(partial(read_agent_status, asked)):
            case {"instance": voter.name, "observation": {"spot": {"action": _}}}:
                return True
            case _:
                return False

    with ThreadPoolExecutor(len(voters)) as pool:
        return frozenset(each.id for each, found in zip(voters, pool.map(has_notice, voters), strict=True) if found)
