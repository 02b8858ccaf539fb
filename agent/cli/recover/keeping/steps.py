"""The steps that apply `Kept` to a source. None changes the source's snapshot: they upload a *copy* of it.

1. `Keeper.merge` reads the present again, and uploads a copy with the kept parts. If the plan stops a live cluster's
   writes (`write_stop`), this happens during that *stop*. Otherwise it happens right after the source is stored.
2. `Keeper.is_outdated` tells the stop whether to repeat step 1, if the cluster has gone on taking deletes.
3. `Keeper.copy_without_keyless_leases` is for a source that needs no merge, and is only in the bucket.
4. `Prepared.in_record` makes the copy the source in the new record.
"""

from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass, field, replace
from pathlib import Path

from agent.cli.recover.keeping.accounts import cannot_keep_accounts
from agent.cli.recover.keeping.databases import SourceCopy
from agent.cli.recover.keeping.kept import Kept
from agent.cli.recover.keeping.locks import cannot_keep_keys
from agent.cli.recover.keeping.present import Present
from agent.cli.recover.plan import present_state
from agent.cli.recover.plan.report import present_generation
from agent.cli.recover.plan.source import Source
from agent.cli.recover.write_stop import End
from agent.cli.shared import console
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.provenance import Provenance
from agent.model.etcd.accounts import Accounts
from agent.model.etcd.leases import MOST_COPIED_BYTES
from agent.model.faults import NEEDS_REPAIR, CallError, Refused
from agent.system.quoting import abridged

LEASES_STAY = "the leases without keys stay, so a client may not notice that the recovery has lost its lock"


@dataclass(frozen=True, slots=True)
class Prepared:
    """What is kept, and the result of the steps so far."""

    kept: Kept = field(default_factory=Kept)
    copy: SourceCopy | None = None  # the snapshot that the record names in place of the source; None: the source itself

    @property
    def expected_accounts(self) -> Accounts | None:
        """The present accounts that the copy, or else the plan, is right for. None: it is right for any."""
        merged = None if self.copy is None else self.copy.accounts
        return merged or self.kept.accounts.expected

    def in_record(self, record: GenerationRecord) -> GenerationRecord:
        """Return the record with the copy as its source (`seed`), and a note of what was kept."""
        if self.copy is None:
            return record
        assert record.seed is not None

        copy = self.copy.manifest
        keys = self.kept.locks.keep
        seed = replace(record.seed, manifest=copy.name.manifest_key, revision=copy.name.revision, sha256=copy.sha256)
        note = Provenance(
            kept_locks=keys.locks,
            kept_accounts=self.kept.accounts.are_kept or None,
            kept_prefixes=list(map(abridged, keys.prefixes)),
            kept_in=record.seed.manifest,  # the source as it was before the merge
        )
        return replace(record, seed=seed, cause=record.cause.noting(note))


@dataclass(frozen=True, slots=True)
class Keeper:
    """The two databases that a restore combines, and the steps that read them. Neither is read before it is needed."""

    present: Present  # as it was read for the plan
    source_database: Callable[[], Path]  # may download it, once; raises CallError

    def why_no_archive(self, kept: Kept) -> str | None:
        """Return why the stop must do without the log archive, or None if the plan's replay gives no reason for that.

        A stop uses the log archive for two things: to read the keys to keep, and to save the last writes for an undo.
        """
        failed = self.present.failed_replay
        # `NEEDS_REPAIR` are faults of this machine or its permissions, such as a missing etcd. The archive is then
        # still good for an undo, which can run after a repair, or elsewhere. But it is of no use for keeping keys,
        # because that replay must work on this machine, during the stop.
        if failed is None or (failed.why in NEEDS_REPAIR and not kept.locks.keep):
            return None
        return f"its replay failed: {failed.detail}"

    def merge(self, prepared: Prepared, source: Source, last: End | None, *, is_stopped: bool) -> Prepared:
        """Upload a copy of the source with the kept parts, unless the source has them all. Raise Refused.

        `last` is the chunk or the member that has the last entry. `is_stopped` says that the cluster's writes are
        stopped, so that no client has taken a lock after it. If the locks alone are kept and are dispensable, a
        failed merge raises nothing, and the result keeps nothing.
        """
        kept = prepared.kept
        keys = kept.locks.keep
        with closing(self.present.later(last, is_stopped=is_stopped)) as final:
            accounts_have_changed = self._have_accounts_changed(prepared, final)  # it may refuse
            if not accounts_have_changed and not kept.needs_a_merge:
                return prepared
            assert source.stored is not None  # `procedure` stores the source first

            # By `kept_from`, a later recovery from the copy knows that it is a state of this cluster.
            like = replace(source.stored, kept_from=present_generation(final.report))
            try:
                copy = final.databases().store_merged(
                    self.source_database(),
                    final.database(),
                    keys,
                    like,
                    accounts=kept.accounts.are_kept,
                    has_every_lock=is_stopped and keys.locks,
                )
            except CallError as trouble:
                if kept.locks.is_dispensable and not kept.accounts.are_kept:
                    return replace(prepared, kept=replace(kept, locks=kept.locks.given_up(str(trouble))))
                raise (cannot_keep_keys(keys, trouble) if keys else cannot_keep_accounts(trouble)) from trouble
        return Prepared(kept, copy)

    def is_outdated(self, prepared: Prepared, last: End) -> bool:
        """Return whether a kept key is deleted, or a kept account has changed, as of `last`. Raise CallError.

        The stop then repeats the merge, so that a lock that was released meanwhile does not return.
        """
        held = () if prepared.copy is None else prepared.copy.held
        with closing(self.present.later(last, is_stopped=True)) as final:
            lacks_a_key = bool(held) and not final.databases().has_all(final.database(), held)
            return self._have_accounts_changed(prepared, final) or lacks_a_key

    def _have_accounts_changed(self, prepared: Prepared, final: Present) -> bool:
        """Return whether kept accounts have changed. Raise Refused if the plan takes the source's, and would undo that.

        The stop's alarm admits changes of accounts, so even `auth enable` may come until the quorum ends.
        """
        expected = prepared.expected_accounts
        if expected is None:
            return False
        are_kept = prepared.kept.accounts.are_kept
        is_off = not expected.enabled and not are_kept
        # `final` is the plan's own reading if the cluster is down, and its log archive has not grown since.
        if is_off and (final is self.present or final.has_authentication_off()):
            return False

        try:
            now = final.accounts()
        except CallError as trouble:
            raise cannot_keep_accounts(trouble) from trouble
        if now == expected or (is_off and not now.enabled):
            return False
        if not are_kept:
            changed = "etcd's users, roles or authentication have changed, and this plan would undo that"
            raise Refused(f"things changed meanwhile ({changed}): run this command again and review the plan")
        return True

    def copy_without_keyless_leases(self, prepared: Prepared, source: Source) -> Prepared:
        """Upload the stored source again without its leases that have no keys.

        Nothing is uploaded if it has none, or is large. A failure only warns, because the source itself restores.
        """
        assert source.stored is not None
        if source.stored.size_bytes > MOST_COPIED_BYTES:
            return prepared
        try:
            like = replace(source.stored, kept_from=present_state.generation_of_source(source))
            manifest = self.present.databases().store_without_keyless_leases(like)
        except CallError as trouble:
            console.note(f"  ! {LEASES_STAY}: {trouble}")
            return prepared
        return prepared if manifest is None else replace(prepared, copy=SourceCopy(manifest))
