"""`adopt` and `release`: their arguments, what they print, and when they stop waiting."""

import argparse
import json
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any, cast

import pytest

from agent.cli.adopt import handover as command
from agent.cli.adopt import status
from agent.cli.adopt.plan.values import Goal, Request
from agent.cli.adopt.reading import HandoverClients
from agent.cli.adopt.release import etcd_flags
from agent.cli.main import main
from agent.cli.shared.member_clients import MemberClients
from agent.cli.shared.traffic import Traffic
from agent.model.bucket.handover import Handover, Phase
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.faults import Refused, Unavailable
from agent.model.ids import MemberId, PeerUrl
from agent.model.known import Unknown
from agent.model.policy import Policy
from agent.settings import loading
from tests.kit.aws.simulated_aws import SimulatedAws
from tests.kit.examples.cluster import NOW, SILENT, a_snapshot, membership
from tests.kit.examples.handover import ADOPT, OLD, OWN, RELEASE, Scene, handover, sharing, static

Capture = pytest.CaptureFixture[str]
FINISH = Request(ADOPT, Goal.TAKE_OVER, "ops")


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ("adopt 10.0.1.5:2379", "a URL such as"),
        ("adopt http://10.0.1.5", "a URL such as"),
        ("adopt http://root:secret@10.0.1.5:2379", "a URL such as"),
        ("adopt http://[::1:2379", "a URL such as"),
        ("adopt status --finish", "changes nothing"),
        ("adopt http://10.0.1.5:2379 --back", "take no argument"),
        ("adopt --finish --back", "not allowed with"),
        ("adopt --finish --json", "--json needs"),
        ("adopt --finish --via ssh", "--via needs"),
        ("adopt --steps 0", "at least 1"),
        ("adopt --timeout soon", "a duration"),
        ("adopt http://10.0.1.5:2379 --cert a.crt", "go together"),
        ("release etcd1", "a member such as"),
        ("release a,b=http://10.0.1.5:2380", "a member such as"),
        ("release a=http://10.0.1.5:2380 a=http://10.0.1.6:2380", "its own name"),
        ("release a=http://10.0.1.5:2380 b=http://10.0.1.5:2380", "its own name"),
    ],
)
def test_a_mistake_in_the_arguments_is_explained(words: str, said: str, capsys: Capture) -> None:
    with pytest.raises(SystemExit) as raised:
        main(words.split())
    assert (raised.value.code, said in capsys.readouterr().err) == (2, True)


def flags_for(peer_url: str) -> list[str]:
    settings = loading.load(None, {}, {"cluster.name": "prod", "storage.bucket": "acme", "etcd.election_ms": "2000"})
    learner = static(4, name="", peer_urls=(PeerUrl(peer_url),), is_learner=True)
    return etcd_flags(settings, "new", learner, membership(OLD[0], learner))


def test_the_flags_name_every_member_and_keep_the_clusters_settings() -> None:
    flags = flags_for("http://10.9.0.4:12380")
    assert {
        "--name=new",
        "--initial-cluster=new=http://10.9.0.4:12380,old1=http://10.9.0.1:2380",
        "--initial-cluster-state=existing",
        "--listen-peer-urls=http://10.9.0.4:12380",
        "--advertise-client-urls=http://10.9.0.4:2379",
        "--election-timeout=2000",
    } <= set(flags)
    assert not any(each.startswith("--data-dir") for each in flags)


def test_a_member_with_a_host_name_listens_on_every_address() -> None:
    assert {
        "--listen-peer-urls=http://0.0.0.0:2380",
        "--listen-client-urls=http://0.0.0.0:2379",
        "--initial-advertise-peer-urls=http://t:2380",
    } <= set(flags_for("http://t:2380"))


def test_the_outline_names_the_members_in_the_order_of_their_removal() -> None:
    assert command.outline(sharing().facts, FINISH)[:3] == ["remove old2 (2)", "remove old3 (3)", "remove old1 (1)"]


def test_the_outline_tells_another_tools_members_from_the_fleets() -> None:
    opened = Scene((*OWN, static(4, name="i-0other")), handover(Phase.SHARED, direction=RELEASE), OWN[0])
    assert command.outline(opened.facts, Request(RELEASE, Goal.TAKE_OVER, "ops"))[:-1] == ["remove i-0other (4)"]


def test_a_command_that_cannot_begin_says_that_nothing_was_changed() -> None:
    with pytest.raises(Refused, match="nothing was changed: the group has 2 healthy voters"):
        command.outline(sharing(own=OWN[:2]).facts, FINISH)
    with pytest.raises(Unavailable, match="nothing was changed: no quorum answers"):
        command.outline(sharing().reading(membership=SILENT).facts, FINISH)


def test_members_that_clients_may_still_use_are_named_before_their_removal() -> None:
    traffic: tuple[Traffic | Unknown, ...] = (Traffic(0, 0, 3.0, 0.0), Traffic(1, 0, 0.0, 0.0), SILENT)
    found = {member: MemberClients(each, SILENT) for member, each in zip(OLD, traffic, strict=True)}
    used, unknown = command.still_in_use(found)
    assert ("still use old2" in used, "old3 (3) is unknown" in unknown) == (True, True)


def test_going_back_to_members_that_cannot_lose_another_is_warned_of() -> None:
    back = Request(ADOPT, Goal.HAND_OVER, "ops")
    assert not list(command.too_few_stay(sharing().facts, back))
    (warning,) = command.too_few_stay(sharing().but(silent=OLD[2:]).facts, back)
    assert "2 of the 3 voters that stay" in warning
    assert set(command.concerns(sharing().but(silent=OLD[2:]).facts, back)) > set(
        command.concerns(sharing().facts, back)
    )


@pytest.mark.parametrize(
    ("url", "said"), [("http://10.0.1.5:2379", "client port"), ("https://10.0.1.5:2380", "use http")]
)
def test_a_url_that_cannot_be_a_peers_is_refused(url: str, said: str, tmp_path: Path, capsys: Capture) -> None:
    (tmp_path / "config.toml").write_text('[cluster]\nname = "prod"\n[storage]\nbucket = "acme"\n')
    assert main(["release", f"a={url}", "--config", str(tmp_path / "config.toml")]) == 1
    assert said in capsys.readouterr().err


def test_status_without_a_quorum_says_so_and_exits_with_1(capsys: Capture) -> None:
    facts = sharing(Phase.TAKING_OVER).reading(membership=SILENT).facts
    assert status.show(facts, ADOPT, None, None, as_json=False) == 1
    assert "adopt is in the phase taking-over, set by ops" in capsys.readouterr().out
    assert status.show(facts, ADOPT, None, None, as_json=True) == 1
    document = json.loads(capsys.readouterr().out)
    assert (document["quorum"], list(document["next"])) == (False, ["adopt --finish"])


@dataclass
class Fakes:
    """etcd and the clock as a scene describes them, and the simulation's AWS with the scene's values."""

    scene: Scene
    returns: bool = False  # a removed member adds itself again
    entries: list[Handover] = field(default_factory=list)  # written by another command, one in each pause
    time: datetime = NOW
    hung: tuple[MemberId, ...] = ()  # only a probe shows that
    probes: int = 0

    def __post_init__(self) -> None:
        facts = self.scene.facts
        self.aws = SimulatedAws(facts.record, facts.entry, facts.fleet, a_snapshot())
        self.aws.bucket.write_formed(facts.record.generation, facts.formed)

    @property
    def phase(self) -> Phase:
        return self.aws.bucket.handover().phase

    def statuses(self, _: object) -> dict[str, MemberStatus]:
        facts = self.scene.facts
        found = {url: facts.statuses[member] for member, url in facts.urls.items()}
        return {
            url: each if each.member_id in self.hung else replace(each, applied_index=each.applied_index + self.probes)
            for url, each in found.items()
        }

    def probe(self, _via: str, endpoints: object) -> dict[str, MemberStatus]:
        self.probes += 1
        found = self.statuses(endpoints)
        return {url: each.with_due(max(s.applied_index for s in found.values())) for url, each in found.items()}

    def membership(self, _: str) -> Membership:
        return membership(*self.scene.members)

    def now(self) -> datetime:
        return self.time

    wall = now

    def sleep(self, duration: timedelta) -> None:
        self.time += duration
        if self.entries:
            self.aws.put(self.entries.pop(0))

    def remove(self, _: str, member: MemberId) -> None:
        again = [replace(each, id=MemberId(99)) for each in self.scene.members if each.id == member and self.returns]
        self.scene = self.scene.but(members=(*(each for each in self.scene.members if each.id != member), *again))

    def follow(self, request: Request, steps: int | None = None) -> int:
        fakes = cast("Any", self)
        clients = HandoverClients(fakes, self.aws.bucket, self.aws.cloud, fakes, Policy("prod"), lambda *_: None)
        args = argparse.Namespace(steps=steps, timeout=timedelta(minutes=1))
        return command.follow(clients, request, self.scene.but(entry=self.aws.bucket.handover()).facts, args)


def test_it_stops_after_the_given_number_of_steps_and_goes_on_later(capsys: Capture) -> None:
    fakes = Fakes(sharing().but(leader=OWN[0]))
    assert fakes.follow(FINISH, steps=2) == 0
    assert [line.partition(":")[0] for line in capsys.readouterr().out.splitlines()] == ["step", "step", "stopped"]
    assert len(fakes.scene.members) == 5
    assert fakes.follow(FINISH) == 0
    assert (fakes.scene.members, fakes.phase) == (OWN, Phase.TAKEN_OVER)


def test_a_hung_disk_keeps_an_adoption_from_its_point_of_no_return() -> None:
    fakes = Fakes(sharing().but(leader=OWN[0]), hung=(OWN[1].id,))
    with pytest.raises(Refused, match="does not apply what the leader commits"):
        fakes.follow(FINISH)
    assert (fakes.phase, fakes.probes) == (Phase.SHARED, 1)


def test_no_voter_is_removed_while_the_quorum_would_need_one_whose_disk_hangs() -> None:
    fakes = Fakes(sharing(Phase.TAKING_OVER).but(leader=OWN[0]), hung=(OWN[1].id,))
    with pytest.raises(Unavailable, match="does not apply what the leader commits"):
        fakes.follow(FINISH)
    assert (len(fakes.scene.members), fakes.probes) == (6, 1)


def test_a_wait_is_printed_once_and_ends_with_the_timeout(capsys: Capture) -> None:
    fakes = Fakes(sharing(own=OWN[:2]))
    with pytest.raises(Unavailable, match=r"no progress for 60 s: the group has 2 healthy voters.*command again"):
        fakes.follow(Request(ADOPT, Goal.SHARE, "ops"))
    assert (capsys.readouterr().out.count("waiting:"), fakes.time - NOW) == (1, timedelta(minutes=1))


def test_a_waiting_adoption_does_not_undo_another_operators_way_back() -> None:
    fakes = Fakes(sharing(own=OWN[:2]), entries=[handover(Phase.HANDING_OVER, *OLD, number=2, by="another")])
    with pytest.raises(Refused, match="another has changed the handover meanwhile"):
        fakes.follow(Request(ADOPT, Goal.SHARE, "ops"))
    assert fakes.phase is Phase.HANDING_OVER


def test_a_member_that_its_tool_adds_again_is_not_removed_for_ever() -> None:
    with pytest.raises(Refused, match="old2 has joined again"):
        Fakes(sharing(), returns=True).follow(FINISH)
