"""Builds the clients for a copy and its old site from the arguments of `recover --from-copy`."""

from __future__ import annotations

import argparse
import shlex
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import cached_property, partial

from agent.aws.objects import Objects
from agent.bucket.read_only import ReadOnlyObjects
from agent.cli.recover.backup_states import chosen_in
from agent.cli.recover.output import say
from agent.cli.recover.plan.copies import OldSiteIs
from agent.cli.recover.sites.old_bucket import OldBucket, origin_of
from agent.cli.recover.sites.planned_move import PlannedMove
from agent.cli.recover.sites.restore import FromCopy
from agent.cli.shared.backups import Backups, backups_as_of
from agent.cli.shared.settings_arguments import load_settings, same_cluster
from agent.cli.snapshot.point_argument import Selector
from agent.model.bucket.sites import OLD_SITE, OldSite
from agent.model.faults import Refused, try_read
from agent.model.known import Unknown, UnknownReason
from agent.settings.loading import DEFAULT_PATH
from agent.settings.published import OF_THE_MACHINE
from agent.wiring.clients import Wiring


@dataclass(frozen=True)
class TwoSites:
    """`clients` are this site's. `needs` are the settings that the old site must have published for a planned move."""

    args: argparse.Namespace
    clients: Wiring
    needs: Sequence[str]

    def restored(self) -> OldSite | None:
        """Return the old site if this cluster already comes from the copy."""
        head, _ = self.clients.bucket.newest_records()
        site = None if head is None else head.old_site
        return site if site is not None and site.copy == self.args.from_copy else None

    @cached_property
    def _copy(self) -> Objects:
        """The copy must have the same owner as this site's bucket, or a stranger could have taken its name."""
        clients = self.clients
        if self.args.from_copy == clients.objects.url:
            why = "--from-copy names this cluster's own bucket: --cluster and --region choose the site to restore at"
            raise Refused(why, UnknownReason.OURS)
        bucket, _, rest = self.args.from_copy.removeprefix("s3://").partition("/")
        prefix, _, name = rest.rpartition("/")
        clients.aws.expect_owner(bucket, clients.settings.storage.owner)
        return ReadOnlyObjects(Objects(clients.aws, bucket, prefix, name))

    def old_bucket(self) -> OldBucket | None:
        """Return the bucket that the copy is made of. None: the operator has excluded its site."""
        if OLD_SITE in self.args.exclude:
            return None
        return OldBucket.of(origin_of(self._copy), self._copy, self.args.old_profile, self.clients)

    def source(self, wanted: Selector | None, who: str, cleanup: ExitStack) -> FromCopy:
        self._require_an_authority()
        args, clients, old = self.args, self.clients, self.old_bucket()
        way, move = OldSiteIs.EXCLUDED if old is None else OldSiteIs.FENCED, None
        if old is not None and old.objects.url == clients.objects.url:
            way, old = OldSiteIs.THIS_ONE, None
        if not args.planned:
            backups = self._in_the_copy(wanted)
        elif old is None:
            why = "this is the site that the copy is made of: --cluster and --region choose the site to move to"
            raise Refused(f"nothing was changed, because {why}", UnknownReason.OURS)
        else:
            backups = Backups("the old site's own bucket", clients.reading(ReadOnlyObjects(old.objects)))
            way, move = OldSiteIs.STOPPED, PlannedMove(old, backups, partial(self._old_site, old), cleanup, who)
        chosen = chosen_in(backups, wanted, is_exact=bool(args.at))
        found = FromCopy(args.from_copy, backups, chosen, way, old, move, args.as_of is not None, clients, cleanup)
        is_own = way is OldSiteIs.EXCLUDED and found.is_copy_of(clients.bucket)  # the tag has not been read
        return replace(found, way=OldSiteIs.THIS_ONE) if is_own else found

    def _require_an_authority(self) -> None:
        """Agents create the first one only without a hold and without a record, so no member would start."""
        clients = self.clients
        if clients.settings.tls.mode != "ca":
            return
        found = try_read(clients.authorities.authorities)
        if found is None:
            init = shlex.join(["etcd-asg-agent", "tls", "init", "--number", "1", *same_cluster(self.args)])
            why = "this site has no certificate authority, so no member could start"
            raise Refused(f"nothing was changed, because {why}. If it never had one, run `{init}`", UnknownReason.OURS)
        if isinstance(found, Unknown):
            why = f"no member starts without a certificate authority, and this site's is {found}"
            if self.args.planned:  # the old site serves, so a refusal costs nothing
                raise Refused(f"nothing was changed, because {why}", found.why)
            say(f"warning: {why}")

    def _in_the_copy(self, wanted: Selector | None) -> Backups:
        present = Backups(f"the copy {self.args.from_copy}", self.clients.reading(self._copy))
        return backups_as_of(present.clients, self.args.as_of, wanted, present.name) or present

    def _old_site(self, old: OldBucket) -> Wiring:
        """Of `--set`, the login and this machine's files apply to both sites."""
        both = [
            each for each in self.args.settings if each.startswith("auth.") or each.partition("=")[0] in OF_THE_MACHINE
        ]
        owner = f"storage.owner={old.objects.aws.expected_owner(old.objects.bucket)}"
        there = argparse.Namespace(
            cluster=old.objects.url, profile=old.options.profile, region=old.options.region, config=DEFAULT_PATH,
            settings=[*both, owner],
        )  # fmt: skip
        return Wiring(load_settings(there, needs=self.needs)).require_discovery()
