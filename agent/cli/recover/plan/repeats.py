"""The facts and messages for a *repeat*: `recover --from-copy` at a site already restored from that copy. Pure.

The *first run* restored this site from a copy of the *old site's* bucket. It was then to fence the old site, unless the
operator had excluded it. A repeat restores nothing. `sites.rerun` decides what it does, in short:

    the old site is    a repeat
    not fenced yet     fences it: that finishes the first run
    fenced             does nothing
    excluded           needs --give-up, because the first run may have been a rehearsal

Both sites may have taken writes since the first run, and `--give-up` chooses whose are lost. A first run refuses that
option, so that no script carries it by habit.

`--give-up old-site` fences the old site. To give up this site's data instead, the operator names the generation that
was restored, as in `--give-up generation-2`. The copy is then restored again, as generation 3. If the same command is
run once more by accident, "generation-2" no longer matches, so nothing is restored.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from agent.cli.recover.plan.copies import LastData
from agent.cli.recover.plan.points import last_known_revision
from agent.cli.recover.plan.report import RecoveryReport
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.sites import OLD_SITE, OldSite
from agent.model.known import Unknown
from agent.model.units import timestamp


def this_site(site: OldSite) -> str:
    """Return the value of `--give-up` that gives up this site's data, and restores again.

    `site.generation` is the generation at this site that began from the old site's copy.
    """
    return f"generation-{site.generation}"


@dataclass(frozen=True, slots=True)
class Repeat:
    """What the first run restored, and how far the old site has got."""

    site: OldSite  # what this site's records say of the old site
    record: GenerationRecord | None  # the one that the first run wrote; None: it is lost
    ends: Mapping[str, LastData | Unknown | None]
    """The newest data in the copy, and in the old site's own bucket. A key is that bucket's name in messages.

    None means that the bucket shows no data, and Unknown that it cannot be read.
    """
    command: str  # `recover --from-copy`, with the options that reach both sites

    @property
    def began_excluded(self) -> bool:
        """Whether the first run may have excluded the old site, as far as its record shows.

        A run's last write notes whether it has fenced or excluded the old site. The caller uses this property only if
        that note is missing, because the run was killed.

        A record whose evidence was dropped for its size (`left_out`) may have lost the exclusion, so it counts too.
        That is the safe side: a repeat then fences the old site only if the operator asks for it with `--give-up`.
        """
        return self.record is not None and (OLD_SITE in self.record.excluded or bool(self.record.provenance.left_out))

    @property
    def _restored(self) -> LastData | None:
        """The old site's state that the first run restored (the record's source snapshot), or None if it is unknown."""
        if self.record is not None and self.record.seed is not None and (at := self.record.provenance.replayed_until):
            return LastData(self.site.old_generation, self.record.seed.revision, at)
        return None

    @property
    def later(self) -> dict[str, LastData]:
        """The known `ends` that have later data than the first run restored. If that state is unknown, all count."""
        known = {name: end for name, end in self.ends.items() if isinstance(end, LastData)}
        return {name: end for name, end in known.items() if self._restored is None or end.is_after(self._restored)}

    @property
    def may_lack_writes(self) -> bool:
        """Whether this site may lack writes of the old site: a bucket has later data, or cannot be read."""
        return bool(self.later) or any(isinstance(end, Unknown) for end in self.ends.values())

    def losses(self, facts: RecoveryReport) -> Iterator[str]:
        """Yield what each site has that the other lacks, and how to get the old site's data."""
        began = f"this site began with {self._restored or 'an unknown state'}"
        for name, end in self.ends.items():
            if name in self.later:
                yield f"THE OLD SITE HAS LATER DATA: {name} reaches {end}, and {began}"
            elif isinstance(end, Unknown):
                yield f"the old site may have later writes: {name} is {end}"
        yield (
            f"to get the old site's newest data, run `{self.command} --give-up {this_site(self.site)}`: it restores "
            f"again, fences the old site, and LOSES {self._own_writes(facts)}"
        )

    def _own_writes(self, facts: RecoveryReport) -> str:
        """Describe the writes that this site has taken since the first run, which a second restore would lose."""
        record = self.record
        if record is None or record.seed is None:
            return "all that this site has written"

        # The restore has raised the revision by the bump. Only the revisions above that are this site's own writes.
        count = last_known_revision(facts, record.generation) - record.seed.revision - record.seed.bump_revision
        known = f" (at least {count} {'revision' if count == 1 else 'revisions'})" if count > 0 else ""
        return f"all that this site has written since {timestamp(record.created_at)}{known}"

    @property
    def how_to_fence(self) -> str:
        command = f"{self.command} --give-up {OLD_SITE}"
        return f"to keep this site's data, run `{command}`: it fences the old site, and LOSES that site's later writes"
