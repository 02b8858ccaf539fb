"""An operator who runs the real `recover --records`, for tests that need its errors or act before it is confirmed."""

from __future__ import annotations

from collections.abc import Callable, Collection

from agent.cli.recover.records import RecordClients, recover_records
from tests.simulation.shell import Shell


class Rewriter(Shell):
    def record_clients(self) -> RecordClients:
        return RecordClients(self.tools, self.tools.bucket, self.tools.ebs.listed, keeps_volumes=False)

    def runs(
        self,
        confirmed: Callable[[], bool] | None = lambda: True,
        *,
        as_json: bool = False,
        without: Collection[str] = (),
    ) -> int:
        clients = self.record_clients()
        asks = confirmed and (lambda _plan: confirmed())
        return recover_records(clients, "an operator", "a test", asks, without, as_json={} if as_json else None)
