"""Finds the upgrades and downgrades of etcd and of the agent, for the history.

Two consecutive summaries do not show one: a program is silent while it restarts, and an instance refresh brings the new
version on another instance. So each member's last known versions are kept, and a new member is compared with the
members that it has joined.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from agent.model.change import AGENT_VERSION, ETCD_VERSION, Change, Event
from agent.summary.values import Summary

_PROGRAMS = {ETCD_VERSION: "etcd", AGENT_VERSION: "agent"}


@dataclass(frozen=True, slots=True)
class Upgrades:
    """What the summaries have shown of the members' versions. The summariser adds `found` to the history."""

    found: tuple[Change, ...] = ()  # in the last summary
    compared_with: Mapping[tuple[str, str], frozenset[str]] = frozendict()
    """By instance and aspect: its last known version. For a new member without one, those of the earlier members."""

    def after(self, summary: Summary) -> Upgrades:
        """Return the state after this summary."""
        # A list from a disk or the bucket may lack members, which would then pass for new ones.
        if summary.members_confirmed_at is None:
            return Upgrades(compared_with=self.compared_with)

        found = []
        compared_with = {}
        for row in (row for row in summary.members if row.member):
            for aspect, version in ((ETCD_VERSION, row.etcd_version), (AGENT_VERSION, row.agent_version)):
                earlier = self._earlier(row.instance, aspect)
                compared_with[row.instance, aspect] = frozenset({version}) if version else earlier
                if version and (others := earlier - {version}):
                    text = f"{row.instance} now runs {_PROGRAMS[aspect]} {version} in place of {min(others)}"
                    found.append(Change(summary.at, f"{row.instance} {aspect}", text, Event.RUNS, version))

        return Upgrades(tuple(found), compared_with)

    def _earlier(self, instance: str, aspect: str) -> frozenset[str]:
        if (instance, aspect) in self.compared_with:
            return self.compared_with[instance, aspect]
        of_members = (versions for (_, its_aspect), versions in self.compared_with.items() if its_aspect == aspect)
        return frozenset().union(*of_members)
