"""Cases in which the certificates of all members and agents expire at once, until an operator renews them.

etcd reads its files for every handshake and checks no certificate afterwards. So open connections keep working,
including those between peers, and every new one fails: of a client, a restarted peer or a restarted agent.

The clients' certificate is always valid, and they refuse the members' expired ones. They connect for every request,
so a case's RTO includes the whole time until the renewal.
"""

import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from datetime import timedelta
from http.client import HTTPConnection

from lab.etcd.members import connection
from tests.kit.lab.harness import ready
from tools.chaos.case import Case, Tls, with_one_disk
from tools.chaos.certificates import HOUR
from tools.chaos.clients import PATIENCE_S, REGISTERS, read_over
from tools.chaos.history import Outcome
from tools.chaos.scene import Scene

LAST = timedelta(seconds=4)
"""The validity of the last ones: long enough for every agent to take them up."""

CONNECTED_S, EXPIRED_S, LONG_EXPIRED_S = 5, 15, 25
"""Several graces; the longer, so that the initial members of the next generation wait for several, too."""


@contextmanager
def run_out(scene: Scene) -> Iterator[None]:
    """Let the certificates expire for the length of a block, then renew them."""
    certificates = scene.certificates
    assert certificates is not None, "this case has no TLS"
    scene.note(f"the last certificates, for {LAST}")
    certificates.renew(LAST)
    scene.wait(LAST.total_seconds())
    scene.note("they have expired")
    since_s = time.monotonic()
    try:
        yield
        served = scene.crowd.acknowledged(since_s)
        assert not served, f"{len(served)} writes were acknowledged over new connections: nothing had expired"
    finally:
        certificates.renew(HOUR)
        scene.note("renewed")


def expire(scene: Scene) -> None:
    """Open connections are served, but no member is ready. Then the agents restart and cannot connect."""
    pids = {each.id: each.etcd_pids for each in scene.instances()}
    with ExitStack() as stack:
        kept = [
            stack.enter_context(closing(connection(each.address, PATIENCE_S, scene.lab.tls)))
            for each in scene.instances()
        ]
        _read_over_each(scene, kept)
        with run_out(scene):
            for second in range(EXPIRED_S):
                if second == CONNECTED_S:
                    assert not any(map(ready, scene.instances())), "a member is ready, and accepts no new client"
                    _kill_every_agent(scene)
                scene.wait(1)
                _read_over_each(scene, kept)
            assert scene.generations() == [1], "agents that could not ask took that for a lost quorum"
    assert {each.id: each.etcd_pids for each in scene.instances()} == pids, "an etcd was stopped"


def _kill_every_agent(scene: Scene) -> None:
    scene.note("kill every agent")
    for each in scene.instances():
        scene.lab.kill_agent(each.id)


def _read_over_each(scene: Scene, kept: list[HTTPConnection]) -> None:
    for opened in kept:
        found = read_over(opened, f"kept {opened.host}", scene.chance.choice(REGISTERS))
        scene.crowd.reads.append(found)
        assert found.outcome is Outcome.OK, f"{opened.host} does not serve an open connection"


def expire_and_kill_all(scene: Scene) -> None:
    """No member reaches a peer and no agent reaches its etcd. That must not count as a loss."""
    with run_out(scene):
        scene.kill(*scene.instances())
        scene.wait(EXPIRED_S)
        assert scene.generations() == [1], "expired certificates were taken for a lost quorum"


def expire_and_terminate_follower(scene: Scene) -> None:
    """The two that are left are a quorum still; the replacement gets in once there are new certificates."""
    victim = scene.follower()
    with run_out(scene):
        scene.terminate(victim)
        scene.gone(victim)
        scene.wait(EXPIRED_S)


def expire_across_a_loss(scene: Scene) -> None:
    """The next generation's initial members cannot reach each other. That must not count as a second loss."""
    victims = scene.majority()  # while the leader can still be found
    (survivor,) = (each for each in scene.instances() if each not in victims)
    with run_out(scene):
        scene.terminate(*victims)
        scene.lab.kill_agent(survivor.id)
        scene.wait(LONG_EXPIRED_S)
    scene.whole(90)
    assert scene.generations() == [1, 2], "the rescued generation was called lost"


CASES = (
    Case(
        "certificates-expire",
        "every certificate of members and agents runs out and is renewed after 15 s; meanwhile every agent is killed",
        expire,
        tls=Tls.FILES,
    ),
    Case(
        "certificates-expire-kill-all",
        "certificates run out for 15 s; meanwhile SIGKILL to every etcd and every agent",
        expire_and_kill_all,
        tls=Tls.FILES,
    ),
    Case(
        "certificates-expire-terminate",
        "certificates run out for 15 s; meanwhile a follower is terminated",
        expire_and_terminate_follower,
        tls=Tls.FILES,
    ),
    with_one_disk(
        "certificates-expire-across-a-loss",
        "certificates run out for 25 s; leader and follower are terminated and the third agent is killed",
        expire_across_a_loss,
        within_s=90,
        tls=Tls.FILES,
    ),
)
