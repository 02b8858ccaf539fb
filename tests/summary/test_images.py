"""The note and the alarm about an old image, from each agent's read to the screen and the metrics."""

import math
import re
from dataclasses import replace
from datetime import timedelta
from types import SimpleNamespace

import pytest

from agent.daemon.account_check import AccountCheck
from agent.daemon.image_check import ImageCheck
from agent.model.aws.image import OLD_AFTER, Image
from agent.model.aws.location import Location
from agent.model.aws.prerequisites import GroupLaunch, Prerequisites, Template
from agent.model.faults import CallError, Refused, Unavailable
from agent.model.known import UnknownReason
from agent.summary import wording
from agent.summary.alarm import alarming
from agent.telemetry.gauges import SUMMARY_GAUGES
from tests.kit.checkout import ROOT
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, B, C

OLD = Image(NOW - timedelta(days=97), is_of_this_project=True)
YOUNG = Image(NOW - timedelta(days=3), is_of_this_project=True)
NO_ANSWER = Unavailable(UnknownReason.TIMEOUT, "no answer")


class Agent:
    """One agent's check, after its first tick. `answer` is EC2's, and `failure` CloudWatch's."""

    def __init__(self, scene, name, answer, image_id="ami-old"):
        self.scene, self.answer, self.failure = scene, answer, None
        self.reads = self.sends = 0
        clock = SimpleNamespace(now=lambda: scene.now, wall=lambda: scene.now)
        self.check = ImageCheck(image_id, self._read, self._send, scene.agents[name], clock)
        self.check.tick()

    def runs_for(self, minutes):
        for _ in range(minutes):
            self.scene.passes(60)
            self.check.tick()

    def _read(self, _image_id):
        self.reads += 1
        if isinstance(self.answer, CallError):
            raise self.answer
        return self.answer

    def _send(self):
        self.sends += 1
        if self.failure:
            raise self.failure


def note(summary):
    return "\n".join(line.text for label, line in wording.facts(summary) if label == "image")


def gauge(summary):
    (row,) = (each for each in SUMMARY_GAUGES if each.name == "image_created_timestamp_seconds")
    return row.value(summary) or math.nan


def asks_for_the_alarm(scene, name):
    scene.reads_alarm_tag(name, is_on=True)


def test_an_old_image_is_a_note_and_changes_no_verdict(scene):
    before = scene.summary()
    Agent(scene, A, OLD)
    Agent(scene, C, OLD)
    Agent(scene, B, YOUNG, "ami-new")

    summary = scene.summary(B)
    assert "ami-old on i-a and i-c is 97 days old" in note(summary)
    assert "`deploy/image REGION --into TERRAFORM_FOLDER`" in note(summary)
    assert summary.todo.startswith("Nothing is urgent")
    assert gauge(summary) == OLD.created_at.timestamp()
    assert (summary.health, summary.verdict, summary.problems) == (before.health, before.verdict, ())
    assert alarming(summary) == []


def test_the_alert_has_the_same_age():
    (rule,) = re.findall(r"alert: EtcdImageOld\n(.*)", (ROOT / "docs/alerts.yaml").read_text())
    assert rule.endswith(f"> {OLD_AFTER.days} * 86400")


def test_the_command_has_this_instances_region(scene):
    example = ex.a_healthy_three(B)
    scene.plays(example.seeing(me=replace(example.observed.me, location=Location("111111111111", "eu-west-1"))))
    Agent(scene, A, OLD)
    assert "`deploy/image eu-west-1 --into" in note(scene.summary(B))


def test_a_users_own_image_is_not_built_by_our_command(scene):
    Agent(scene, A, replace(OLD, is_of_this_project=False))
    assert "build your image again" in note(scene.summary())
    assert "deploy/image" not in note(scene.summary())


@pytest.mark.parametrize(
    ("images", "is_built"),
    [
        (["ami-new"], True),
        (["ami-old"], False),
        (["ami-new", "ami-old"], False),
        ([""], False),
        (["resolve:ssm:/a"], False),
    ],
)
def test_if_the_template_names_another_image_only_the_refresh_is_missing(scene, images, is_built):
    own = GroupLaunch(ex.instance(A).group, templates=tuple(Template("t", image=image) for image in images))
    seen = Prerequisites((own, GroupLaunch("other", templates=(Template("t", image="ami-old"),))))
    healing = AccountCheck(tuple, lambda _: seen, lambda _: None, lambda: scene.now)
    healing.read_if_due()
    Agent(scene, A, OLD)

    shown = note(scene.agents[B].refresh(replace(scene.witnesses, account=healing), watched=True))
    assert ("the group launches ami-new" in shown) is is_built
    assert ("deploy/image" in shown) is not is_built


def test_a_young_image_and_an_agent_that_says_nothing_give_no_note(scene):
    assert Agent(scene, B, OLD, image_id="").reads == 0
    assert scene.summary().image is None
    assert math.isnan(gauge(scene.summary()))

    Agent(scene, A, YOUNG)
    assert note(scene.summary()) == ""
    assert gauge(scene.summary()) == YOUNG.created_at.timestamp()


@pytest.mark.parametrize(
    ("answer", "why"), [(None, "deregistered"), (Refused("no"), "SeeLaunches"), (NO_ANSWER, "has failed")]
)
def test_an_unread_image_is_unknown_unless_another_is_old(scene, answer, why):
    Agent(scene, A, answer, "ami-unread")
    Agent(scene, B, YOUNG, "ami-new")
    summary = scene.summary()
    assert "the age of ami-unread on i-a is unknown" in note(summary)
    assert why in note(summary)
    assert summary.todo == "Nothing to do."
    assert math.isnan(gauge(summary))

    Agent(scene, C, OLD)
    assert "97 days old" in note(scene.summary())


def test_one_agents_date_holds_for_all_instances_of_its_image(scene):
    Agent(scene, A, None)
    Agent(scene, B, YOUNG)
    assert note(scene.summary()) == ""


def test_a_failed_read_is_repeated_hourly_and_a_date_is_kept(scene):
    agent = Agent(scene, A, NO_ANSWER)
    agent.answer = YOUNG
    agent.runs_for(59)
    assert agent.reads == 1
    agent.runs_for(121)
    assert agent.reads == 2


def test_the_metric_is_sent_hourly_from_the_day_on_which_the_image_is_old(scene, caplog):
    asks_for_the_alarm(scene, A)
    agent = Agent(scene, A, Image(scene.now - OLD_AFTER + timedelta(minutes=10), is_of_this_project=True))
    agent.runs_for(10)
    assert agent.sends == 0
    agent.runs_for(60)
    assert agent.sends == 1

    agent.failure = NO_ANSWER
    agent.runs_for(60)
    assert agent.sends == 2
    assert caplog.messages == ["the alarm's metric cannot be sent"]


def test_nothing_is_sent_without_the_tag_or_a_date(scene):
    asks_for_the_alarm(scene, B)
    assert Agent(scene, A, OLD).sends == 0
    assert Agent(scene, B, None).sends == 0


def test_history_has_the_start_and_the_end_of_an_old_image(scene):
    for image in (YOUNG, OLD, OLD, YOUNG, YOUNG):
        scene.agents[A].image = None
        Agent(scene, A, image)
        scene.passes(100)
        told = [text for text in scene.history(A) if "image" in text]
    assert told == [
        f"problem began: an instance runs an image that is over 90 days old ({A})",
        "problem ended: an instance runs an image that is over 90 days old",
    ]
