"""An operator who runs the real `recover --records`, for tests that need its errors or act before it is confirmed."""

from argparse import Namespace
from collections.abc import Callable, Collection

from agent.cli.recover.records import recover_records
from agent.cli.recover.request import Operator, Request
from agent.cli.shared import console
from tests.simulation.simulator.operators.recovery_machine import RecoveryMachine
from tests.simulation.simulator.operators.shell import Shell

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
        def answer(question: str) -> str:
            word = "yes" if "yes" in question else self.policy.cluster
            return word if confirmed() else "no"

        options = {"exclude": tuple(without), "why": "a test", "dry_run": confirmed is None, "as_json": as_json}
        with console.running(Namespace(json=as_json)):
            return recover_records(RecoveryMachine(self), Request(Operator("an operator", answer), **options), {})
