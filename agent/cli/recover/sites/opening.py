"""Opens the source of `recover --from-copy`, and finds the old site that it comes from.

Three buckets take part. S3 replicates the *old site's* bucket to the *copy*. The command restores from the copy into
the bucket of *this site*, and then fences the old site, so that only one cluster serves.

The command first calls `TwoSites.restored`. If this site already comes from that copy, the run is a *repeat*, which
must not replace this site's data (`sites.rerun`). Otherwise `TwoSites.open` returns the source to restore.
"""

import argparse
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import cached_property, partial

from agent.aws.objects import Objects
from agent.bucket.read_only import ReadOnlyObjects
from agent.cli.past.point_argument import Selector
from agent.cli.recover.backup_states import chosen_in
from agent.cli.recover.fencing.old_bucket import OldBucket, last_generation, origin_of
from agent.cli.recover.fencing.step import Fence
from agent.cli.recover.opened import OpenedSource
from agent.cli.recover.plan.copies import LastData, OldSiteIs
from agent.cli.recover.plan.repeats import this_site
from agent.cli.recover.request import Request
from agent.cli.recover.sites.backups import OLD_BUCKET, SiteBackups
from agent.cli.recover.sites.planned_move import PlannedMove
from agent.cli.shared import console
from agent.cli.shared.backups import Backups, backups_as_of, require_newest_state
from agent.cli.shared.settings_arguments import load_settings, same_cluster
from agent.model.bucket.sites import OLD_SITE, OldSite
from agent.model.commands import PROGRAM, command_line
from agent.model.faults import NothingChanged, Refused, try_read
from agent.model.known import Unknown, UnknownReason
from agent.settings.loading import DEFAULT_PATH
from agent.settings.published import OF_THE_MACHINE
from agent.system.threads import on_a_thread
from agent.wiring.clients import Wiring

KEEPS_NO_KEYS = (
    "another site's backups bring their own locks and accounts. To keep anything of this site, write a file with "
    "`snapshot save --cluster URL`, and name that with --from"
)


@dataclass(frozen=True)
class TwoSites:
    """Finds the copy and the old site, and tells a first run from a repeat."""

    args: argparse.Namespace
    clients: Wiring  # this site's, at which the copy is restored
    needs: Sequence[str]  # the settings that the old site must have published for a planned move

    def restored(self) -> OldSite | None:
        """Return the old site if this run is a repeat, which restores nothing. None: the copy is to be restored.

        `--give-up` says whose writes may be lost: `generation-N` gives up this site's, and `old-site` the old site's.

            this site                       --give-up                  result
            is not from this copy           none                       None
            is generation N from this copy  generation-N               None: restore again
            the same                        none, or old-site          a repeat
            the same                        as in the run that made N  a repeat

        The last row makes a command safe to repeat: if `--give-up generation-2` has made generation 3, then the same
        command does not restore again.

        Raise Refused for any other `--give-up`, and for a repeat after the cluster has moved away from here.
        """
        head, move = last_generation(self.clients.bucket)
        site = None if head is None else head.old_site  # each record after the restore inherits it
        if site is None or site.copy != self.args.from_copy:
            if self.args.give_up:
                why = "this site was not restored from that copy: leave out --give-up"
                raise NothingChanged(why, UnknownReason.OURS)
            return None

        if self.args.give_up == this_site(site):  # "generation-N", where N began from the copy
            return None
        if move is not None:
            why = f"this site was restored from that copy before, and the cluster has since moved to {move.to}"
            way = f"Only to restore here again, add --give-up {this_site(site)}"
            raise NothingChanged(f"{why}. {way}", UnknownReason.OURS)
        if self.args.give_up not in (None, OLD_SITE, self._given_up_for(site)):
            why = f"the copy was restored as generation {site.generation}: write --give-up {this_site(site)}"
            raise NothingChanged(why, UnknownReason.OURS)

        return site

    def _given_up_for(self, site: OldSite) -> str | None:
        """Return the `--give-up` of the run that restored this generation, or None if it had none."""
        return next((record.provenance.gave_up for record in self.clients.bucket.records([site.generation])), None)

    @cached_property
    def copy(self) -> Objects:
        """The copy, read-only."""
        clients = self.clients
        if self.args.from_copy == clients.objects.url:
            why = "--from-copy names this cluster's own bucket: --cluster and --region choose the site to restore at"
            raise Refused(why, UnknownReason.OURS)

        # The URL is s3://BUCKET/PREFIX/NAME.
        bucket, _, rest = self.args.from_copy.removeprefix("s3://").partition("/")
        prefix, _, name = rest.rpartition("/")
        # The copy must have the same owner as this site's bucket, or a stranger could have taken its name.
        clients.aws.expect_owner(bucket, clients.aws.expected_owner(clients.objects.bucket))
        return ReadOnlyObjects(Objects(clients.aws, bucket, prefix, name))

    def old_bucket(self) -> OldBucket | None:
        """Return the bucket that the copy is made of. None: the operator has excluded its site."""
        if OLD_SITE in self.args.exclude:
            return None
        return OldBucket.of(origin_of(self.copy), self.copy, self.args.old_profile, self.clients)

    def open(self, request: Request, wanted: Selector | None, cleanup: ExitStack) -> OpenedSource:
        """Return the source, with the fence of its site. Raise CallError.

        `wanted` is the snapshot or point that `--from` or `--at` names. None: the newest state.
        """
        self._require_an_authority()
        args = self.args
        clients = self.clients

        # If the copy is of this site's own bucket, the new record itself fences the old members. From here on, `old` is
        # None unless there is a bucket to fence.
        old = self.old_bucket()
        way = OldSiteIs.EXCLUDED if old is None else OldSiteIs.FENCED
        if old is not None and old.objects.url == clients.objects.url:
            way = OldSiteIs.THIS_ONE
            old = None
        if args.planned:
            return self._open_move(old, request, cleanup)

        # The old site's region may not answer, so its bucket is asked on a thread, while the copy is read.
        asking = None if old is None else on_a_thread(partial(try_read, old.last_data))
        in_copy = self._in_the_copy(wanted)
        # `--at` restores exactly its point. For a time after `--from`, a snapshot may stand in.
        chosen = chosen_in(in_copy, wanted, is_exact=bool(args.at))
        backups = SiteBackups(args.from_copy, in_copy, chosen, clients, cleanup)

        # With `--exclude old-site`, the copy's tag was not read. The marks still show a copy of this site's own bucket.
        is_own = old is None and backups.are_of(clients.bucket)
        way = OldSiteIs.THIS_ONE if is_own else way
        if request.asks_to_keep and not is_own:
            raise NothingChanged(KEEPS_NO_KEYS, UnknownReason.OURS)

        # For the newest state, the old site's own bucket may have more than the copy.
        is_chosen = wanted is not None or args.as_of is not None
        old_reaches = None if asking is None else asking.result()
        if old is not None and isinstance(old_reaches, LastData) and not is_chosen:
            backups = backups.or_later_in(old, old_reaches)

        copy = replace(
            backups.described(way, old),
            old_reaches=old_reaches,
            is_own=is_own,
            is_past=args.as_of is not None,
            is_chosen=is_chosen or bool(args.give_up),
        )
        fence = None if way is OldSiteIs.THIS_ONE else Fence(backups.site, old, args.give_up or "")
        return replace(backups.state, source=backups.state.source.from_copy(copy), fence=fence)

    def _open_move(self, old: OldBucket | None, request: Request, cleanup: ExitStack) -> OpenedSource:
        """Return the old site's present state. A planned move cannot wait for the copy, so it reads that bucket."""
        if old is None:
            why = "this is the site that the copy is made of: --cluster and --region choose the site to move to"
            raise NothingChanged(why, UnknownReason.OURS)
        if request.asks_to_keep:
            raise NothingChanged(KEEPS_NO_KEYS, UnknownReason.OURS)

        in_bucket = Backups(OLD_BUCKET, self.clients.reading(ReadOnlyObjects(old.objects)))
        backups = SiteBackups(self.args.from_copy, in_bucket, None, self.clients, cleanup)
        move = PlannedMove(old, in_bucket, partial(self._old_site, old), cleanup, request.operator.name)
        copy = replace(backups.described(OldSiteIs.STOPPED, old), is_chosen=bool(self.args.give_up))
        if move.decided_fence is not None:  # it may be only in the old site's hold so far, but is final all the same
            copy = replace(copy, way=OldSiteIs.MOVED, move=move.decided_fence.move)

        state = move.open()
        fence = Fence(backups.site, old, self.args.give_up or "")
        return replace(state, source=state.source.from_copy(copy), last_state=move.fence, fence=fence)

    def _require_an_authority(self) -> None:
        """Raise Refused if this site needs a certificate authority, and has none. No member could start then.

        The agents would not create one: they do that only while there is neither a hold nor a record.
        """
        clients = self.clients
        if clients.settings.tls.mode != "ca":
            return

        authorities = try_read(clients.authorities.authorities)
        if authorities is None:
            init = command_line(PROGRAM, "tls", "init", "--number", "1", options=same_cluster(self.args))
            why = "this site has no certificate authority, so no member could start"
            raise NothingChanged(f"{why}. If it never had one, run `{init}`", UnknownReason.OURS)
        if isinstance(authorities, Unknown):
            why = f"no member starts without a certificate authority, and this site's is {authorities}"
            # A planned move can wait, because the old site serves. After a disaster, a failed read must not block.
            if self.args.planned:
                raise NothingChanged(why, authorities.why)
            console.note(f"warning: {why}")

    def _in_the_copy(self, wanted: Selector | None) -> Backups:
        """Return the backups in the copy: as they are, or as they were at the time of `--as-of`."""
        present = Backups(f"the copy {self.args.from_copy}", self.clients.reading(self.copy))
        past = backups_as_of(present.clients, self.args.as_of, wanted, present.name)
        require_newest_state(past, self.args.as_of, wanted)
        return past or present

    def _old_site(self, old: OldBucket) -> Wiring:
        """Return the old site's clients, built from the settings that it has published."""
        # Only two kinds of `--set` apply there too: the login for etcd, and the paths on this machine.
        shared = [
            setting
            for setting in self.args.settings
            if setting.startswith("auth.") or setting.partition("=")[0] in OF_THE_MACHINE
        ]
        # The old site may be in another account. Its bucket must have the owner that the copy's tag names.
        owner = f"storage.owner={old.objects.aws.expected_owner(old.objects.bucket)}"
        there = argparse.Namespace(
            cluster=old.objects.url, profile=old.options.profile, region=old.options.region, config=DEFAULT_PATH,
            settings=[*shared, owner],
        )  # fmt: skip
        return Wiring(load_settings(there, needs=self.needs)).require_discovery()
