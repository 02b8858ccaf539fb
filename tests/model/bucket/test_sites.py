"""What two sites' buckets say of each other."""

from dataclasses import replace

import pytest

from agent.decide.formation.first_generation import record_of
from agent.model.aws.location import Location
from agent.model.bucket.generation import MOVED, Cause, GenerationRecord
from agent.model.bucket.sites import Move, OldSite, Origin, Settlement, nowhere
from agent.model.limits import DOCUMENT
from agent.model.policy import Policy
from tests.kit.examples.cluster import NOW, A, a_healthy_three, peer, record

SITE = OldSite("s3://copy/team(1)/prod", 4, 3, ("prod-000003-abc", "1f"))
HERE = Location("123456789012", "eu-west-1")


def stored(kind, evidence, **changes):
    return GenerationRecord.from_json(replace(record(A), cause=Cause(kind, evidence), **changes).to_json())


def test_each_later_record_names_the_old_site_even_without_room_for_its_evidence():
    first = stored("operator", {"old_site": SITE.to_document(), "by": "ada"})
    observed, cause = (
        replace(a_healthy_three().observed, head=first),
        Cause("quorum-lost", {"proof": "x" * DOCUMENT.most}),
    )
    later = GenerationRecord.from_json(
        record_of(observed, Policy(cluster="prod"), 2, {A: peer(A)}, cause, None).to_json()
    )
    assert (later.old_site, set(later.cause.evidence)) == (SITE, {"old_site", "left_out"})
    assert SITE.command == ("etcd-asg-agent", "recover", "--from-copy", "s3://copy/team(1)/prod")


def test_a_forged_old_site_puts_nothing_into_a_command():
    assert stored("operator", {"old_site": {**SITE.to_document(), "copy": "s3://copy/x --yes"}}).old_site is None


def test_the_record_that_fences_a_site_belongs_to_no_instance():
    move = Move("s3://new/prod", 900, 3)
    found = stored(MOVED, move.to_evidence(), location=nowhere(HERE))
    assert (found.move, found.location == HERE) == (move, False)
    assert stored(MOVED, {}).move is stored("operator", move.to_evidence()).move is None


def test_a_settlement_is_read_as_written():
    assert Settlement.from_json(Settlement("fenced", "ada", NOW).to_json()) == Settlement("fenced", "ada", NOW)


@pytest.mark.parametrize(
    ("tag", "origin"),
    [
        ("123456789012/eu-west-1/acme.etcd", Origin(HERE, "acme.etcd")),
        ("eu-west-1/acme-etcd", None),
        ("123456789012/eu-west-1/acme-etcd/prefix", None),
        ("", None),
    ],
)
def test_the_tag_of_a_copy(tag, origin):
    assert Origin.from_tag(tag) == origin
