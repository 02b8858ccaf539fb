"""Recorded incidents: series go through promtool and the rules, and what fires goes through a real Alertmanager.

Alertmanager sends a new group at once if its alert began longer ago than the group waits. So the replay dates each
alert back by its age, and needs no shorter waits, whose order would depend on the machine's load.
"""

import json
import re
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from itertools import product
from pathlib import Path

import yaml  # type: ignore[import-untyped]

from tests.kit.alertmanager import Notified, notifying
from tests.kit.lab.harness import wait_until
from tests.kit.prometheus import program

MINUTES = 24
DOWN, GONE = {"up": 0}, {"up": None}
"""A target whose scrape fails, and one that discovery has dropped."""
AGENT = {
    "up": 1,
    "build_info": 1,
    "has_leader": 1,
    "disk_size_bytes": 20e9,
    "disk_free_bytes": 15e9,
    "certificate_expiry_timestamp_seconds": 500_000,
}
ETCD = {"up": 1, "etcd_server_has_leader": 1}

Alert = frozenset[tuple[str, str]]
Timeline = list[set[Alert]]
"""The labels of the alerts that fire in each minute."""


@dataclass(frozen=True)
class Change:
    """The values that some instances of a cluster have from a minute on. An agent's metrics lack their prefix."""

    minute: int
    instances: str = "abc"
    agent: Mapping[str, float | None] = field(default_factory=dict)
    etcd: Mapping[str, float | None] = field(default_factory=dict)
    cluster: str = "prod"


@dataclass(frozen=True)
class Incident:
    """Changes of healthy clusters, which have three instances each."""

    changes: Sequence[Change]
    clusters: Sequence[str] = ("prod", "staging")

    def series(self) -> Iterator[dict[str, str]]:
        scrapes = [dict(self._scraped(minute)) for minute in range(MINUTES + 1)]
        for name in sorted({name for scrape in scrapes for name in scrape}):
            values = (f"{scrape[name]:.0f}" if name in scrape else "stale" for scrape in scrapes)
            yield {"series": name, "values": " ".join(values)}

    def _scraped(self, minute: int) -> Iterator[tuple[str, float]]:
        for cluster, instance in product(self.clusters, "abc"):
            agent, etcd = dict(AGENT), dict(ETCD)
            for change in self.changes:
                if change.minute <= minute and change.cluster == cluster and instance in change.instances:
                    agent |= change.agent
                    etcd |= change.etcd
            yield from _target(agent, "etcd_asg_agent_", f'job="{cluster}",instance="{instance}",agent_url="u"')
            yield from _target(etcd, "", f'job="{cluster}-etcd",instance="{instance}"')


def _target(values: Mapping[str, float | None], prefix: str, labels: str) -> Iterator[tuple[str, float]]:
    for metric, value in values.items():
        name, _, own_labels = metric.removesuffix("}").partition("{")
        if value is not None and name == "up":
            yield f"up{{{labels}}}", value
        elif value is not None and values["up"]:
            yield f"{prefix}{name}{{{labels},{own_labels}}}", value


def timeline(incident: Incident, rules: Path, folder: Path) -> Timeline:
    """Return what fires. promtool prints that only as the result of a test which expects nothing."""
    checks = [{"expr": 'ALERTS{alertstate="firing"}', "eval_time": f"{minute}m"} for minute in range(MINUTES + 1)]
    test = {"interval": "1m", "input_series": list(incident.series()), "promql_expr_test": checks}
    file = folder / "incident.yaml"
    file.write_text(yaml.safe_dump({"rule_files": [str(rules)], "tests": [test]}))
    done = subprocess.run([program("promtool"), "test", "rules", file], capture_output=True, text=True, check=False)
    results = re.findall(r"time: (\d+)[ms],\s+exp: nil\s+got: (.*)", done.stderr)
    assert results or done.returncode == 0, done.stderr
    fired: Timeline = [set() for _ in checks]
    for minute, samples in results:
        for sample in re.findall(r"\{.*?\}", samples):
            labels = re.findall(r'(\w+)="(.*?)"', sample)
            fired[int(minute)].add(frozenset(each for each in labels if each[0] not in ("__name__", "alertstate")))
    return fired


@dataclass(frozen=True)
class Delivered:
    """The notifications of one incident. An alert is its name, with its `job` and `reason` if it has them."""

    pages: list[list[set[str]]]
    """The first alerts of each page, its updates, and an empty set if it was resolved."""
    warnings: set[str]

    @property
    def opened(self) -> list[set[str]]:
        return [page[0] for page in self.pages]

    @property
    def resolved(self) -> list[set[str]]:
        return [page[0] for page in self.pages if not page[-1]]


def alertmanager(configuration: Path, folder: Path):
    """Return the context of an Alertmanager that sends each change of an open group at once."""
    text = re.sub(r"group_interval: \w+", "group_interval: 100ms", configuration.read_text(encoding="utf-8"))
    return notifying(text, folder, "127.0.0.1:0")


def deliver(timelines: Mapping[str, Timeline], notified: Notified) -> dict[str, Delivered]:
    """Replay the incidents side by side, each as a site of its own."""
    for minute in range(MINUTES + 1):
        alerts = [alert for site, fired in timelines.items() for alert in _as_sent(site, fired[: minute + 1])]
        _end_inhibited_first(alerts, notified, minute)
        notified.call("POST", alerts)
        _wait_until_sent(notified, f"minute {minute}")
    return {site: _delivered(site, notified) for site in timelines}


def _end_inhibited_first(alerts: list[dict[str, object]], notified: Notified, minute: int) -> None:
    """Alertmanager takes a batch one alert at a time, and here looks at each group ten times a second.

    An alert that ends together with its inhibitor would page if the look came between the two ends.
    """
    inhibited = [each["labels"] for each in json.loads(notified.call("GET")) if each["status"]["inhibitedBy"]]
    now = datetime.now(UTC)
    ended = [each for each in alerts if each["labels"] in inhibited and datetime.fromisoformat(each["endsAt"]) <= now]
    if ended:
        notified.call("POST", ended)
        _wait_until_sent(notified, f"before minute {minute}")


def _as_sent(site: str, fired: Timeline) -> Iterator[dict[str, object]]:
    now = datetime.now(UTC)
    for alert in set().union(*fired[-2:]):
        labels = dict(alert)
        name = " ".join(filter(None, map(labels.get, ("alertname", "job", "reason"))))
        minutes = next((age for age, firing in enumerate(reversed(fired[:-1])) if alert not in firing), len(fired) - 1)
        yield {
            "labels": labels | {"etcd_site": site},
            "annotations": {"summary": f"[{site}: {name}]"},
            "startsAt": (now - timedelta(minutes=minutes)).isoformat(),
            "endsAt": (now + timedelta(hours=1) if alert in fired[-1] else now).isoformat(),
        }


def _wait_until_sent(notified: Notified, moment: str) -> None:
    """Open and resolve a further page, which takes Alertmanager as long as any change before it."""
    now = datetime.now(UTC)
    marker = {
        "labels": {"alertname": "EtcdMarker", "severity": "critical", "job": moment},
        "annotations": {"summary": f"{moment}."},
        "startsAt": (now - timedelta(hours=1)).isoformat(),
    }

    def texts() -> list[str]:
        return next((page for page in notified.pages() if page[0].startswith(f"{moment}.")), [])

    notified.call("POST", [marker])
    wait_until(texts, 60, "a page", 0.02)
    notified.call("POST", [marker | {"endsAt": now.isoformat()}])
    wait_until(lambda: "resolved" in texts(), 60, "its end", 0.02)
    wait_until(lambda: not notified.has_pages_in_transit(), 60, "the other pages", 0.02)


def _delivered(site: str, notified: Notified) -> Delivered:
    def alerts(text: str) -> set[str]:
        return set(re.findall(rf"\[{re.escape(site)}: (.*?)\]", text))

    pages = [[alerts(text) for text in page] for page in notified.pages() if alerts(page[0])]
    return Delivered(pages, alerts(notified.warnings()))
