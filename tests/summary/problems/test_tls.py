"""What the verdict says of certificates that expire, of handshakes that fail, and of restarts for new authorities."""

import logging
from datetime import timedelta

import pytest

from agent.model.host.certificates import Authorities, IssuedCertificates
from agent.model.host.tls import PeerTls, Port, Refusal
from agent.model.known import Unknown, UnknownReason
from agent.summary.values import AgentState, Health
from agent.summary.wording import impact
from agent.telemetry.tls import TlsWarnings
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import MEMBERS, A, B, C, a_certificate, local_tls
from tests.summary.scene import Scene

DAY = timedelta(days=1)
EXPIRED = local_tls(a_certificate(left=-DAY))
CANNOT_ASK = Unknown(UnknownReason.OURS, "CERTIFICATE_VERIFY_FAILED")


def test_valid_certificates_are_no_problem(scene: Scene) -> None:
    scene.quiet_round(C, tls=local_tls())
    assert scene.summary().problems == ()


@pytest.mark.parametrize(
    ("is_authority", "entry"), [(False, "EtcdCertificateExpiresSoon"), (True, "EtcdAuthorityExpires")]
)
def test_every_instance_warns_of_the_first_expiry(scene: Scene, is_authority: bool, entry: str) -> None:
    scene.quiet_round(A, tls=local_tls(a_certificate(left=25 * DAY, is_authority=is_authority)))
    scene.quiet_round(C, tls=local_tls(a_certificate(), a_certificate(Port.PEER, 20 * DAY, is_authority=is_authority)))
    s = scene.summary()
    assert s.verdict.startswith(f"Healthy, but on {C}, the peer certificate expires in 19 days")
    assert [each.entry for each in s.problems] == [entry]


@pytest.mark.parametrize(
    ("port", "what", "means"),
    [(Port.CLIENT, "new clients cannot connect", "new connections fail"), (Port.PEER, "members cannot", "made again")],
)
def test_an_expired_certificate_degrades_members_that_answer(scene: Scene, port: Port, what: str, means: str) -> None:
    assert scene.quiet_round(C, tls=local_tls(a_certificate(port, -DAY)))
    s = scene.summary()
    assert s.verdict.startswith(f"Degraded: {what}")
    assert f"to {C}: the {port} certificate expired at" in s.verdict
    assert "restart no etcd" in s.todo
    assert means in impact(s)
    assert len(s.problems) == 1


@pytest.mark.parametrize("state", [AgentState.RUNNING, AgentState.UNKNOWN])
@pytest.mark.parametrize(("leader_seen", "health"), [(True, Health.DEGRADED), (False, Health.UNKNOWN)])
def test_an_expired_certificate_is_no_lost_quorum(state: AgentState, leader_seen: bool, health: Health) -> None:
    """The agents have restarted, so they have no connections. With `http.tls` none answers."""
    scene = Scene(first_rounds=False)
    for name in (A, B, C):
        scene.answers[name], scene.states[name] = CANNOT_ASK, state
        blind = {"local": CANNOT_ASK, "membership": CANNOT_ASK, "leader_seen": leader_seen, "tls": EXPIRED}
        scene.plays(ex.a_healthy_three(name).seeing(**blind).remembering(membership=None))
    s = scene.summary()
    assert s.health is health
    assert "the client certificate expired at" in s.verdict


@pytest.mark.parametrize("refusal", [Refusal("the cause", by_etcd=True), Refusal("the cause", unsent=True)])
def test_a_refusal_of_the_agents_own_certificate_is_none_of_clients(scene: Scene, refusal: Refusal) -> None:
    scene.quiet_round(C, tls=local_tls(client_refusal=refusal, bundles_changed=False))
    s = scene.summary()
    assert s.verdict == f"Degraded: on {C}, the agent cannot connect to its etcd: the cause."
    assert "clientAuth" in s.todo
    assert impact(s).startswith("Clients with their own certificates may be served")
    scene.quiet_round(C, tls=local_tls(a_certificate(left=-DAY), client_refusal=refusal))
    assert "new clients cannot connect" in scene.summary().verdict, "etcd shows the same certificate"


def test_a_restart_that_is_due_is_shown_with_what_prevents_it(scene: Scene) -> None:
    scene.quiet_round(C, tls=local_tls(bundles_changed=True))
    s = scene.summary()
    due = f"etcd must restart on {C} to load the changed CAs"
    assert s.verdict == f"Healthy, but {due}: new certificates wait for that."
    assert (s.advice[0].do, s.advice[0].until) == ("wait", scene.now + timedelta(hours=1))
    assert s.advice[0].instances == (C,), "a hold of that instance ends the wait"
    scene.quiet_round(C, tls=local_tls(bundles_changed=True), etcd_version="3.6.18")
    s = scene.summary()
    assert s.verdict.endswith(f"it would start as another version on {C}: 3.6.18.")
    assert s.todo.startswith("Finish that change of version")
    scene.quiet_round(C, tls=local_tls(bundles_changed=True), peers_tls={MEMBERS[A]: PeerTls(Refusal("it expired"))})
    s = scene.summary()
    assert s.problems[0].what.endswith(f"on the peer port of member {MEMBERS[A]}, it expired")
    assert s.todo.startswith("Keep every CA")
    scene.quiet_round(C, tls=local_tls(bundles_changed=True, client_refusal=Refusal("rejected", by_etcd=True)))
    assert "Put the old certificates back" in scene.summary().todo


@pytest.mark.parametrize("refusal", ["client_refusal", "peer_refusal"])
def test_an_etcd_that_rejects_the_clusters_new_ca_is_to_be_restarted(refusal: str) -> None:
    """That follows `tls init`. The agents have replaced the old certificates, so an operator cannot put them back."""
    tls = local_tls(bundles_changed=True, **{refusal: Refusal("rejected", by_etcd=True)})
    scene = Scene(first_rounds=False)
    for name in (A, B, C):
        scene.plays(
            ex.a_healthy_three(name).with_policy(issues_certificates=True).seeing(tls=tls, snapshots=scene.listed)
        )
    todo = scene.summary().todo
    assert "systemctl stop etcd" in todo
    assert "old certificates" not in todo


def test_a_member_that_a_misread_bundle_cuts_off_gets_the_advice_to_repair_that_file(scene: Scene) -> None:
    rejected = Refusal("rejected", by_etcd=True)
    scene.quiet_round(C, tls=local_tls(misread="etcd would skip a CA", peer_refusal=rejected, bundles_changed=False))
    assert scene.summary().todo.startswith("Repair the file: etcd would skip a CA.")


def test_a_file_that_etcd_would_misread_is_named(scene: Scene) -> None:
    scene.quiet_round(C, tls=local_tls(misread="etcd would skip a CA"))
    assert scene.summary().verdict == f"Healthy, but a TLS file on {C} is unusable: etcd would skip a CA."


def test_a_file_that_would_keep_etcd_from_starting_is_named(scene: Scene) -> None:
    scene.quiet_round(C, tls=local_tls(unusable="/ca.pem cannot be used"))
    assert scene.summary().verdict == f"Healthy, but a TLS file on {C} is unusable: /ca.pem cannot be used."


def test_the_log_has_each_warning_once(caplog: pytest.LogCaptureFixture) -> None:
    warnings = TlsWarnings(logging.getLogger("test"))
    soon, refused = a_certificate(left=DAY), Refusal("no")
    for tls in (local_tls(), local_tls(soon), CANNOT_ASK, local_tls(soon), *[local_tls(peer_refusal=refused)] * 2):
        warnings.log_changes(ex.a_healthy_three().seeing(tls=tls).observed)
    assert caplog.messages == ["a certificate expires soon", "new TLS connections fail"]


@pytest.mark.parametrize(
    ("left", "authority_left", "advice"), [(-1, -1, "tls init"), (1, 1, "tls rotate"), (-1, 9, "Parameter Store")]
)
def test_no_renewal_is_promised_if_the_authority_ends_too(left: int, authority_left: int, advice: str) -> None:
    tls = local_tls(a_certificate(left=left * DAY), a_certificate(left=authority_left * DAY, is_authority=True))
    scene = Scene(first_rounds=False)
    for name in (A, B, C):
        scene.plays(
            ex.a_healthy_three(name).with_policy(issues_certificates=True).seeing(tls=tls, snapshots=scene.listed)
        )
    assert advice in scene.summary().todo


def has_issued(scene: Scene, name: str, trusted: tuple[int, ...], issuer: int) -> None:
    issued = IssuedCertificates(Authorities(trusted, issuer), name, "", scene.now, scene.now + DAY, scene.now + DAY)
    scene.quiet_round(name, tls=local_tls(), issued=issued)


@pytest.mark.parametrize(
    ("issuer", "state", "verb"),
    [(1, "CA 2 is trusted, and CA 1 still issues", "bundle"), (2, "CA 2 issues, and CA 1 is still trusted", "issue")],
)
def test_a_rotation_is_shown_by_the_agent_that_is_furthest(scene: Scene, issuer: int, state: str, verb: str) -> None:
    scene.quiet_round(A, tls=local_tls())  # it names no CA
    has_issued(scene, B, (1,), 1)
    assert scene.summary().problems == ()

    has_issued(scene, C, (1, 2), issuer)
    s = scene.summary()
    assert s.verdict == f"Healthy, but a CA rotation is under way: {state}."
    assert f"`etcd-asg-agent tls {verb}" in s.todo
    # A script takes the steps without a condition, and must not shut clients out.
    (rotate,) = (step for step in s.advice if step.only_if)
    assert rotate.command[1:] == ("tls", "rotate")
    assert not rotate.instances  # an operator's credentials belong on the operators' machine
    assert scene.exported() == set()


def test_no_further_step_is_advised_once_an_agent_has_seen_the_last(scene: Scene) -> None:
    has_issued(scene, B, (1, 2), 2)
    has_issued(scene, C, (2,), 2)
    assert scene.summary().problems == ()
