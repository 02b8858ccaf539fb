"""After a recovery, status names two times, and every lost write was acknowledged between them."""

import pytest

from tests.simulation.scenes.archive_scenarios import archived
from tests.simulation.scenes.scenarios import Begin, backed_up, lose, recovers, replace_the_lost, set_faults
from tests.simulation.simulator.promises import advice_promises


@pytest.mark.parametrize("has_archive", [False, True], ids=["snapshots", "log archive"])
@pytest.mark.parametrize("survivors", [0, 1])
def test_the_lost_writes_are_between_the_named_times(begin: Begin, has_archive: bool, survivors: int) -> None:
    sim = (archived if has_archive else backed_up)(begin, 0, has_status=True)

    # The others go on taking writes that neither the survivor nor the bucket gets.
    follower = next(each for each in sim.live() if sim.machines[each].data.member != sim.leader(sim.current()))
    cut_off = [follower][:survivors]
    for each in cut_off:
        sim.isolate(each)
    set_faults(sim, down={"s3"})
    sim.run(60)
    lose(sim, *(each for each in sim.live() if each not in cut_off))
    set_faults(sim, down=set())
    for each in cut_off:
        sim.heal(each)
    replace_the_lost(sim)
    recovers(sim)

    summary = sim.agents[sim.live()[0]].summary()
    start, end = advice_promises.period_in(" ".join(problem.todo for problem in summary.problems), summary.at)
    lost = advice_promises.times_of_lost_writes(sim, summary)
    assert max(lost) <= end
    if survivors and not has_archive:
        assert start is None  # nothing shows how far the survivor was behind
    else:
        assert start <= min(lost)
