"""An operator pastes the commands on the screen of `status`, on the production setup and with an operator's rights."""

from collections.abc import Iterator
from itertools import count

import pytest

from lab.etcd import members
from tests.kit.lab.harness import wait_until
from tests.kit.lab.named_clusters import succeeded
from tests.kit.lab.production import CLUSTER, OBSERVER, QUICKER, Production, merged, production_lab
from tests.kit.lab.recovery import generations, roles
from tests.kit.manual.pages import blocks_to_run

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900), pytest.mark.tier("release")]

SETTINGS = merged(QUICKER, {"etcd": {"quota_backend_bytes": 32 << 20}})  # a few MiB are always free pages
PREFIX = "/app/no-longer-needed/"


@pytest.fixture(scope="module")
def production(tmp_path_factory: pytest.TempPathFactory, etcd_binary: str) -> Iterator[Production]:
    with production_lab(tmp_path_factory.mktemp("pasted-advice"), etcd_binary, SETTINGS) as found:
        yield found


def screen(production: Production) -> str:
    shown = production.type(f"etcd-asg-agent status --cluster {CLUSTER}")
    print(shown)  # noqa: T201 - shown if the test fails
    return shown


def screen_with(production: Production, text: str) -> str:
    return wait_until(lambda: text in (shown := screen(production)) and shown, 60, f"status to say {text}", 3)


def paste_first_step(production: Production, shown: str) -> str:
    script = shown.split("\n\n")[1]
    assert script.startswith("    # with the AWS credentials of an operator\n")
    return production.type(script)


@pytest.mark.parametrize(("stopped", "step"), [(1, "Start the stopped instance"), (2, "Start the 2 stopped instances")])
def test_stopped_members_return(production: Production, stopped: int, step: str) -> None:
    lab = production.lab
    before = sorted(each.id for each in lab.instances())
    for name in before[:stopped]:
        lab.stop(name)
    paste_first_step(production, screen_with(production, step))
    production.wait_healthy()
    assert sorted(each.id for each in lab.instances()) == before
    assert generations(lab) == [1]


def test_status_follows_the_runbook_through_a_full_database(production: Production) -> None:
    lab, numbers = production.lab, count()
    leader = roles(lab).leader
    delete, compact, defragment, disarm = blocks_to_run("operate.md#the-database-is-full")
    while "NOSPACE" not in succeeded(lab.etcdctl("alarm", "list", f"--user={OBSERVER}:{OBSERVER}")):
        for _ in range(10):
            members.put(leader.address, f"{PREFIX}{next(numbers)}", "x" * 100_000, 20, lab.tls)

    shown = screen_with(production, "Degraded: the database is full")
    assert shown.count("is full") == 1
    assert PREFIX in paste_first_step(production, shown)

    production.type(delete.filled({"/no-longer-needed/": PREFIX}))
    assert "etcdctl compact --physical" in screen(production)

    production.type(compact)
    shown = screen(production)
    assert "etcdctl defrag --member" in shown
    assert "Delete" not in shown
    paste_first_step(production, shown)

    production.type(defragment)
    shown = screen(production)
    assert shown.startswith("Degraded: the database has room again")
    assert disarm.script.strip() in shown

    paste_first_step(production, shown)
    assert screen(production).startswith("Healthy")
    assert members.put(leader.address, "/app/after", "x", 20, lab.tls)
