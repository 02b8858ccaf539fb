"""Fences or excludes the old site of a restored cluster, and notes that in this site's bucket."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

from agent.bucket.client import settlement_key
from agent.cli.recover.site import Written
from agent.cli.recover.sites.old_bucket import OldBucket
from agent.cli.shared.recording import changed
from agent.model.bucket.sites import OLD_SITE, OTHER_ACCOUNT, OldSite, Settlement
from agent.model.faults import CallError

if TYPE_CHECKING:
    from agent.wiring.clients import Wiring


def settle(
    clients: Wiring,
    site: OldSite,
    old: OldBucket | None,
    who: str,
    why: str,
    *,
    was_excluded: bool = False,
    is_fenced: bool = False,
) -> Written:
    """Fence `old`, or without it note the exclusion. A failure is in the result. `is_fenced`: by a planned move."""
    wrote: tuple[str, ...] = ()
    how = f"excluded: {why or 'no reason given'}"
    done = "the old site is excluded"
    try:
        if old is not None:
            old.require_marks(site)
            wrote = (old.fence(site.old_generation, who),)
            changed("recover", f"`recover` fenced the old site {old.objects.url}")
            old.require_only_agents()
            how, is_fenced = f"fenced by {wrote[0]}", True
            done = (
                "the old site is fenced: each member stops when its agent reads that record. "
                "Keep its instances and its bucket until `status` shows that this site serves"
            )
        settlement = Settlement(how, who, clients.clock.wall().replace(microsecond=0), is_exclusion=old is None)
        if clients.bucket.settle(site.generation, settlement):  # an earlier exclusion stays
            wrote += (settlement_key(site.generation),)
            if old is None:
                changed("recover", f"`recover` noted that the old site is {how}")
    except CallError as trouble:
        command, options = site.command, f"with --exclude {OLD_SITE} if that site is gone for good"
        if old is None:
            way = f"Run `{command} --exclude {OLD_SITE}` when that is fixed"
            return Written((f"the old site's exclusion is not noted ({trouble}). {way}",), wrote, False)
        if was_excluded:
            command, options = f"{command} --give-up {OLD_SITE}", "unless that site is gone for good"
        if old.options.profile != clients.settings.aws.profile:
            command += f" --old-profile {shlex.quote(old.options.profile)}"
        else:
            options += f", or {OTHER_ACCOUNT}"
        way = f"Run `{command}` again when that is fixed"
        if is_fenced:
            state = "the old site is fenced, but `status` here warns of it until that is noted"
        else:
            state, way = "THE OLD SITE COUNTS AS NOT FENCED, AND BOTH SITES MAY SERVE", f"{way}, {options}"
        return Written((f"{state} ({trouble}). {way}",), wrote, False)

    return Written((done,), wrote)
