"""A cluster that is named by its URL, and its publication."""

from dataclasses import replace
from datetime import UTC, datetime

import pytest

from agent.model.aws.ebs import Owner
from agent.model.aws.location import Location
from agent.model.bucket.publication import Publication
from agent.model.faults import Refused
from agent.model.settings.named_cluster import NamedCluster, TaggedCluster

HOME, AWAY = Location("111111111111", "eu-west-1"), Location("222222222222", "eu-west-1")
PUBLISHED = Publication({"tls.mode": "ca"}, "PEM", "i-0a", "0.3.0", datetime(2026, 1, 1, tzinfo=UTC), HOME)
TAGGED = TaggedCluster(Owner("prod", "acme/etcd"))


def test_a_publication_is_read_back_and_compared_without_its_author() -> None:
    assert Publication.from_json(PUBLISHED.to_json()) == PUBLISHED
    assert PUBLISHED.says_the_same(replace(PUBLISHED, instance="i-0b", agent_version="0.4.0"))
    for change in ({"values": {}}, {"authorities": ""}, {"location": AWAY}):
        assert not PUBLISHED.says_the_same(replace(PUBLISHED, **change))


def test_its_instances_are_listed_only_where_no_other_cluster_can_be_meant() -> None:
    named = NamedCluster(TAGGED, PUBLISHED)
    assert (named.groups, named.authorities) == ((), "PEM")
    named.require_at_home(HOME)
    with pytest.raises(Refused, match="s3://acme/etcd/prod: it runs in account 111111111111"):
        named.require_at_home(AWAY)
    with pytest.raises(Refused, match="belong to s3://other/prod"):
        replace(named, tagged=replace(TAGGED, namesake="s3://other/prod")).require_at_home(HOME)
