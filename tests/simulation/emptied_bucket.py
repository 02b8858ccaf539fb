"""An operator who runs the real `recover --records`, for tests that need its errors or act before it is confirmed."""

from __future__ import annotations

from collections.abc import Callable, Collection

from agent.cli.recover.records import recover_records
from tests.simulation.shell import Shell

NOTICED = 400
"""Seconds within which the leader's agent lists the generations again."""


class Rewriter(Shell):
    """Its settings do not say that volumes are kept, so only the bucket and the reports can show that."""

    def _create_clients(self) -> None:
        super()._create_clients()
        self.tools.settings.volumes.kept = False

    def runs(
        self,
        confirmed: Callable[[], bool] | None = lambda: True,
        *,
        as_json: bool = False,
        without: Collection[str] = (),
    ) -> int:
        asks = confirmed and (lambda _plan: confirmed())
        return recover_records(self.tools, "an operator", "a test", asks, without, as_json={} if as_json else None)
