"""When a failure to keep the locks refuses `recover --yes`."""

from dataclasses import replace

from agent.cli.recover.plan.present_state import is_own_past, seems_to_serve
from agent.cli.recover.plan.source import Source
from tests.kit.examples.cluster import TIMEOUT, manifest, snapshot_name
from tests.kit.examples.locks import LOST
from tests.kit.examples.points import living, seeing_too

SILENT = replace(seeing_too(living(), membership=TIMEOUT), answers={})


def test_silence_is_an_outage_on_an_instance_but_not_without_a_route() -> None:
    assert seems_to_serve(living())
    assert not seems_to_serve(SILENT)
    assert seems_to_serve(replace(SILENT, unreachable="there is no route"))
    assert not seems_to_serve(replace(LOST, unreachable="there is no route"))


def test_an_import_is_not_known_to_be_this_clusters_past() -> None:
    assert is_own_past(Source.of_snapshot(manifest()))
    assert not is_own_past(Source.of_snapshot(manifest(snapshot_name(generation=0))))
