"""The warning before a client's certificate expires, and what the agents read for it."""

import math
from dataclasses import replace
from datetime import timedelta

import msgspec
import pytest

from agent.cli.status.screen import screen
from agent.model.bucket.client_record import ClientPlace, ClientRecord
from agent.model.faults import Unavailable
from agent.model.known import Unknown, UnknownReason
from agent.model.observation import Observation
from agent.summary import wording
from agent.summary.problems.client_certificates import of_one_read
from agent.summary.values import Health, Summary
from agent.summary.without_agents import AwsState, summary_from_aws
from agent.telemetry.gauges import SUMMARY_GAUGES
from agent.telemetry.json_values import plain
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, B
from tests.summary.scene import Scene

WEB_1, WEB_2 = ClientPlace("app", "web-1"), ClientPlace("app", "web-2")
INVALID = Unknown(UnknownReason.MALFORMED, "no JSON")


def record(days_left: float) -> ClientRecord:
    expires_at = NOW + timedelta(days=days_left, hours=1)
    return ClientRecord(expires_at - timedelta(days=30), expires_at, "ops@desk")


class WithClients(Scene):
    """A scene whose bucket has records of clients. None makes their read fail."""

    def __init__(self, records) -> None:
        super().__init__()
        self.records = records
        self.reads = 0

    @property
    def witnesses(self):
        return replace(super().witnesses, client_records=self._read)

    def _read(self):
        self.reads += 1
        if self.records is None:
            raise Unavailable(UnknownReason.FAILED, "S3 is down")
        return dict(self.records)

    def after(self, seconds: float, *, watched: bool = False) -> Summary:
        self.passes(seconds)
        for each in self.agents:
            self.quiet_round(each)
        return self.summary(watched=watched)


def gauge(name: str, summary: Summary):
    (row,) = (each for each in SUMMARY_GAUGES if each.name == f"client_certificate{name}")
    return row.value(summary)


def lines(summary: Summary) -> list[str]:
    return [text.text for label, text in wording.facts(summary) if label == "clients"]


def labels(summary: Summary) -> list[str]:
    return [each.kind or each.entry for each in summary.problems]


def test_a_renewal_on_one_machine_hides_no_other_and_the_cluster_stays_healthy() -> None:
    s = WithClients({WEB_1: record(29), WEB_2: record(9)}).after(1)
    assert s.health is Health.HEALTHY
    assert s.verdict.startswith("Healthy, but the client certificate of app/web-2 expires in 9 days, at ")
    assert "`etcd-asg-agent tls forget --client=app --machine=web-2`" in s.todo
    assert wording.impact(s).startswith("Clients are served")
    assert gauge("_expires_soon", s) == {"app/web-1": 0, "app/web-2": 1}
    assert gauge("_expiry_timestamp_seconds", s)["app/web-2"] == record(9).expires_at.timestamp()
    assert msgspec.convert(plain(s), Summary) == s


def test_after_an_expiry_status_does_not_say_that_all_clients_are_served() -> None:
    many = {ClientPlace("app", f"web-{number}"): record(number - 2) for number in range(1, 8)}
    s = WithClients(many).after(1)
    assert "app/web-1 expired at " in s.verdict
    assert "6 others are due" in s.verdict
    assert wording.impact(s).startswith("Only clients with a valid certificate are served")
    assert lines(s)[5:] == ["and 2 more: `etcd-asg-agent tls status` lists all"]


def test_an_idle_agent_lists_the_records_once_an_hour() -> None:
    scene = WithClients({WEB_1: record(29)})
    assert lines(scene.after(1))[0].startswith("1 certificate recorded; app/web-1 expires in 29 days")
    scene.after(3500)
    assert scene.reads == 1
    scene.after(100)
    assert scene.reads == 2


@pytest.mark.parametrize(("seconds", "watched"), [(300, False), (1, True)])
def test_a_warning_ends_soon_after_its_cause(seconds: int, watched: bool) -> None:
    scene = WithClients({WEB_1: record(1)})
    assert labels(scene.after(1)) == ["EtcdClientCertificateExpiresSoon"]
    scene.records = {}
    s = scene.after(seconds, watched=watched)
    assert labels(s) == []
    assert lines(s) == ["no certificate recorded"]


def test_a_failed_read_keeps_the_warning_and_becomes_a_problem_of_its_own() -> None:
    scene = WithClients({WEB_1: record(1)})
    assert gauge("s_unknown", scene.after(1)) == 0
    scene.records = None
    s = scene.after(300)
    assert labels(s) == ["EtcdClientCertificateExpiresSoon"]
    assert lines(s)[0] == "certificates unknown: S3 is down"
    assert gauge("_expires_soon", s) == {"app/web-1": 1}
    assert gauge("s_unknown", s) == 1
    scene.after(300)
    assert "client-certificates-unknown" in labels(scene.after(300))


def test_an_agent_that_never_read_the_records_does_not_say_that_there_are_none() -> None:
    s = WithClients(None).after(1)
    assert lines(s) == ["certificates unknown: S3 is down"]
    assert gauge("s_unknown", s) == 1


def test_an_invalid_record_is_unknown_and_hides_no_other() -> None:
    s = WithClients({WEB_1: INVALID, WEB_2: record(1)}).after(1)
    assert labels(s) == ["EtcdClientCertificateExpiresSoon", "client-certificates-unknown"]
    assert lines(s)[1] == "the certificate of app/web-1 has a record that cannot be read: no JSON"
    assert math.isnan(gauge("_expires_soon", s)["app/web-1"])
    assert gauge("s_unknown", s) == 1


def test_a_cluster_without_its_own_authority_shows_nothing(scene: Scene) -> None:
    s = scene.summary()
    assert lines(s) == []
    assert gauge("s_unknown", s) == 0


def test_it_warns_where_no_agent_answers_as_at_a_second_site() -> None:
    example = ex.a_healthy_three(B)
    observed = Observation(NOW, example.observed.nonce, example.observed.me)
    s = summary_from_aws(AwsState(observed, client_certificates=of_one_read({WEB_1: record(1)}, NOW)), example.policy)
    shown = [each.text for each in screen({"summary": plain(s)})]
    assert any(each.startswith("Also: the client certificate of app/web-1 expires in 25 h") for each in shown)


def test_a_client_that_is_shut_out_comes_first_and_pages() -> None:
    s = WithClients({WEB_1: record(5), WEB_2: replace(record(29), is_shut_out=True)}).summary()
    assert lines(s)[0] == "the certificate of app/web-2 is shut out, because its CA is no longer trusted"
    assert gauge("_expires_soon", s)["app/web-2"]
    assert gauge("_expiry_timestamp_seconds", s)["app/web-2"] == s.at.timestamp()


@pytest.mark.parametrize(
    ("troubled", "line"), [(0, "9 certificates recorded"), (6, "and 1 more"), (8, "and at least 2 more")]
)
def test_a_shortened_list_keeps_the_certificates_that_need_attention_and_counts_the_others(troubled, line) -> None:
    records = {ClientPlace("app", f"web-{number}"): INVALID if number < troubled else record(29) for number in range(9)}
    s = WithClients(records).after(1)
    shortened = s.client_certificates.at_most(7)
    assert len(shortened.listed) == 7
    assert lines(replace(s, client_certificates=shortened))[-1].startswith(line)
