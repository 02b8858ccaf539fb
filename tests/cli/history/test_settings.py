"""Which settings count as changed between two publications. From values."""

from dataclasses import replace
from datetime import timedelta

from agent.cli.history import settings
from agent.cli.history.timeline import Entry
from agent.model.bucket.publication import Publication
from tests.kit.examples.cluster import NOW, TIMEOUT, A


def published(values: dict[str, object], version: str = "0.7.0", authorities: str = "") -> Publication:
    return Publication(values, authorities, A, version, NOW)


def told(*publications: Publication) -> list[str]:
    entries = (entry for entry in settings.entries(publications) if isinstance(entry, Entry))
    return [entry.text.removeprefix("the leader, i-a, now runs ") for entry in entries]


def test_an_upgrade_is_named_and_the_settings_that_it_adds_are_not() -> None:
    earlier = published({"tls.mode": "off"})
    later = published({"tls.mode": "ca", "snapshots.interval": "1h"}, "0.8.0")
    assert told(earlier, later) == ["agent 0.8.0 in place of 0.7.0, and changed settings: tls.mode"]


def edited(mode: str, hours_ago: float) -> Publication:
    return replace(published({"tls.mode": mode}), edited_at=NOW - timedelta(hours=hours_ago))


def test_leaders_whose_settings_differ_repeat_no_change() -> None:
    old, new = edited("off", 9), edited("ca", 0)
    assert told(old, new, old, new, old) == ["changed settings: tls.mode"]


def test_settings_that_were_written_back_are_a_change() -> None:
    _, back = told(edited("off", 9), edited("ca", 5), edited("off", 0))
    assert back == "earlier settings again: tls.mode"


def test_an_old_edit_that_a_boot_has_loaded_has_its_own_time() -> None:
    assert told(edited("off", 9), edited("ca", 5)) == [
        "changed settings: tls.mode (in its files since 2026-01-01 07:00:00 UTC)"
    ]


def test_the_first_extra_flag_is_a_change() -> None:
    assert told(published({"etcd.extra": {}}), published({})) == ["changed settings: etcd.extra"]


def test_new_cas_and_forged_keys_get_no_line() -> None:
    assert told(published({"hunter2": 1}), published({"hunter2": 2}, authorities="PEM")) == []


def test_an_unreadable_publication_is_named_and_hides_no_change() -> None:
    unread, entry = settings.entries([published({"tls.mode": "off"}), TIMEOUT, published({"tls.mode": "ca"})])
    assert unread == TIMEOUT
    assert isinstance(entry, Entry)
