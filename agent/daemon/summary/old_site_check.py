"""After `recover --from-copy`, finds out whether the old site has been settled: fenced, or excluded by an operator.

Until then both sites may accept writes, so `status` warns. The *settlement* is the object in the new site's bucket
that ends this warning.

Each agent reads the settlement itself, and does not take it from another agent's view. A view could be forged, and the
warning has a command that an operator will run.
"""

from collections.abc import Callable
from concurrent.futures import Future
from functools import partial

from agent.interfaces import Bucket
from agent.model.bucket.sites import OldSite, Settlement
from agent.model.known import NOT_ASKED, Unknown

Answer = Settlement | Unknown | None
"""The settlement; None if the bucket has none yet; or Unknown if the read has failed or no read has ended yet."""


class OldSiteCheck:
    """The last answer, and the read that is under way. Only the summary's thread calls it."""

    def __init__(self) -> None:
        self.site: OldSite | None = None  # None: the newest record names no old site
        self._read: Future[Answer] | None = None
        self._before: Answer = NOT_ASKED  # the answer before `_read`, which counts until `_read` has ended

    @property
    def settlement(self) -> Answer:
        """The last answer about `site`."""
        return self._read.result() if self._read is not None and self._read.done() else self._before

    def read(
        self, site: OldSite | None, bucket: Bucket, start: Callable[[Callable[[], Answer]], Future[Answer]]
    ) -> list[Future[Answer]]:
        """Begin to read the settlement if that is needed. Return a list with the new read, or an empty list.

        The caller waits for that read for a limited time, and then takes the answer from `settlement`. `site` is the
        old site that the newest record names, if any. `start` runs a read on a thread, and turns a failure into
        Unknown.
        """
        # An answer about another site says nothing about this one.
        if site != self.site:
            self.site, self._read, self._before = site, None, NOT_ASKED

        # Only one read runs at a time, so that reads do not pile up while S3 is slow.
        if site is None or (self._read is not None and not self._read.done()):
            return []

        # A settlement is final, so it is not read again.
        self._before = self.settlement
        if isinstance(self._before, Settlement):
            return []
        self._read = start(partial(bucket.settlement, site.generation))
        return [self._read]
