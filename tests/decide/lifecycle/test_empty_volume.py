"""An instance with an empty volume has itself replaced when a recovery waits for another volume."""

from dataclasses import replace

from agent.model.decision.actions import AskToBeReplaced, Wait
from agent.model.decision.reasons import Blocker
from agent.model.host.disk import Data, Disk
from tests.kit.examples.cluster import A, B, C, D, E, Example, fleet, for_each, instance, me
from tests.kit.examples.kept_volumes import ENDED, VOLUMES, after, in_zone_of, with_a_missing_volume


class TestMakingWay:
    before = (instance(A), instance(B, ENDED), instance(C, ENDED), instance(D))
    in_the_way = (
        with_a_missing_volume()
        .seeing(
            me=replace(me(E), zone="zone-c"),
            disk=Disk(None, Data.ABSENT, volume=VOLUMES[E]),
            fleet=fleet(*before, in_zone_of(C, E)),
        )
        .remembering(seen_live=frozenset({C}))
    )

    crowded = in_the_way.seeing(me=replace(me(E), zone=instance(A).zone), fleet=fleet(*before, in_zone_of(A, E)))
    last_there = replace(in_zone_of(C, B), state=ENDED)

    @for_each(
        in_the_volumes_zone=in_the_way,
        in_a_crowded_zone=crowded,
        it_replaced_one_that_made_way=crowded.seeing(
            fleet=fleet(instance(A), last_there, *before[2:], in_zone_of(A, E))
        ).remembering(seen_live=frozenset({B})),
    )
    def test_an_instance_with_an_empty_volume_asks_for_its_replacement(self, example: Example) -> None:
        assert example.action == AskToBeReplaced()

    @for_each(
        it_came_after_the_termination=in_the_way.remembering(seen_live=frozenset()),
        it_replaced_one_that_could_not_attach=in_the_way.seeing(
            fleet=fleet(instance(A), last_there, *before[2:], in_zone_of(C, E))
        ).remembering(seen_live=frozenset({B})),
        the_group_has_avoided_the_empty_zone=crowded.remembering(seen_live=frozenset({A, B, D, E})),
        it_has_just_asked=after(in_the_way, AskToBeReplaced()),
        it_is_in_another_zone=in_the_way.seeing(me=me(E), fleet=fleet(*before, instance(E))),
        the_group_launches_more=in_the_way.seeing(fleet=fleet(*before, in_zone_of(C, E), desired=4)),
        the_volume_is_still_attached=in_the_way.seeing(
            fleet=fleet(instance(A), instance(C), instance(D), in_zone_of(C, E))
        ),
        another_instance_is_booting_there=in_the_way.seeing(
            fleet=fleet(instance(A), in_zone_of(C, B), instance(C, ENDED), instance(D), in_zone_of(C, E))
        ),
    )
    def test_it_stays(self, example: Example) -> None:
        assert example.action == Wait(Blocker.QUORUM)
