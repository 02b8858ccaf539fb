"""An operator who runs the real `recover --records` on the simulator's fakes."""

from __future__ import annotations

from collections.abc import Callable, Collection
from types import SimpleNamespace

from agent.cli.recover_records import RecordClients, recover_records
from agent.model.ebs import CREATED_FOR_TAG, RETIRED_TAG, Attachment, EbsVolume, VolumeSize, VolumeState
from agent.model.ids import InstanceId, PeerUrl, VolumeId
from agent.model.observation import OPERATOR
from tests.simulation.agents import Agent
from tests.simulation.fake_archive import SimChunks
from tests.simulation.fake_bucket import SimBucket
from tests.simulation.machines import START, Machine
from tests.simulation.sim import Sim


class Rewriter(Agent):
    """The operator's machine. `retired` are the volumes with that tag."""

    def __init__(self, sim: Sim, retired: frozenset[VolumeId] = frozenset()) -> None:
        self._machine = Machine(InstanceId("operator"), "10.0.100.1", "z0", None, START)
        self.retired = retired
        super().__init__(sim, self._machine.id)

    @property
    def machine(self) -> Machine:
        return self._machine

    def record_clients(self) -> RecordClients:
        bucket = SimBucket(self, for_archive=True)  # unlike a round, a command has several effects
        reading = SimpleNamespace(
            bucket=bucket,
            chunks=SimChunks(self.sim, bucket),
            cloud=self.cloud,
            etcd=self.clients.etcd,
            clock=self.clients.clock,
            policy=self.policy,
            me=OPERATOR,
            peer_url=lambda ip: PeerUrl(f"http://{ip}:2380"),
        )
        return RecordClients(reading, bucket, self._volumes, keeps_volumes=False)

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

    def _volumes(self) -> tuple[EbsVolume, ...]:
        self.cloud.read()
        return tuple(
            EbsVolume(
                volume,
                owner.zone,
                VolumeState.IN_USE if owner.exists else VolumeState.AVAILABLE,
                VolumeSize("gp3", 20),
                START,
                {CREATED_FOR_TAG: owner.id, **({RETIRED_TAG: "true"} if volume in self.retired else {})},
                (Attachment(owner.id, "/dev/sdf"),) if owner.exists else (),
            )
            for volume, owner in sorted(getattr(self.sim, "machine_of", {}).items())
        )
