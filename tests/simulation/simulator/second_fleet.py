"""A group in another region, with a copy of the first one's settings. The two share only the bucket and the time."""

from agent.model.aws.location import Location
from agent.model.bucket.generation import GenerationRecord
from tests.simulation.simulator.machines import Broken
from tests.simulation.simulator.sim import Sim

THREE_HOURS = 3 * 3600


class SecondFleet(Sim):
    """Runs beside `first` for `seconds`. Its clock is ahead, so every record looks old to it."""

    location = Location("111111111111", "us-west-2")
    first_serial = 201

    def __init__(self, first: Sim, seconds: float) -> None:
        super().__init__(first.random.getrandbits(32), 0, desired=1)
        self.now, self.objects, self.contents, self.story = first.now, first.objects, first.contents, first.story
        self.agent = self.agents[self.launch()]
        self.set_clock(self.agent.name, THREE_HOURS)
        self._first, self._until = first, first.elapsed + seconds
        self._catch_up()

    def _catch_up(self) -> None:
        self.run(self._first.elapsed - self.elapsed)
        if self.elapsed < self._until:
            self._first.after(2, self._catch_up)

    def generation_begins(self, record: GenerationRecord) -> None:
        raise Broken(f"a group in another region writes generation {record.generation}")
