"""Runs a real Prometheus and Alertmanager on a lab. A local server stands in for PagerDuty and Slack."""

import http.client
import json
import re
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped]

from lab.client import Lab
from tests.kit.aws.moto_server import running
from tests.kit.lab.harness import wait_until
from tests.kit.prometheus import Prometheus, block, host_of, program, scraping, serving, shortened

ALERTMANAGER = "prometheus-alertmanager"
PORT = 9093


@dataclass(frozen=True)
class Notified:
    """A running Alertmanager, and what it has sent."""

    address: str
    received: list[dict[str, Any]]

    def pages(self) -> list[list[str]]:
        """Return the texts of each page: the first, its updates, and "resolved". PagerDuty joins them by their key."""
        pages, unresolved = list[list[str]](), dict[str, list[str]]()
        for each in self.received:
            if each.get("event_action") == "resolve":
                unresolved.pop(each["dedup_key"], []).append("resolved")
            elif key := each.get("dedup_key"):
                if key not in unresolved:
                    pages.append(unresolved.setdefault(key, []))
                unresolved[key].append(each["payload"]["summary"])
        return pages

    def warnings(self) -> str:
        return "".join(part["text"] for each in self.received for part in each.get("attachments", ()))

    def has_pages_in_transit(self) -> bool:
        """Alertmanager counts a notification before it sends it, and sends those of all groups at once."""
        metrics = self.call("GET", path="/metrics").decode()
        (begun,) = re.findall(
            r'^alertmanager_notifications_total{integration="pagerduty"} (\d+)', metrics, re.MULTILINE
        )
        return sum("dedup_key" in each for each in self.received) < int(begun)

    def call(self, method: str, alerts: object = None, path: str = "/api/v2/alerts") -> bytes:
        with closing(http.client.HTTPConnection(self.address, timeout=60)) as connection:
            body = None if alerts is None else json.dumps(alerts)
            connection.request(method, path, body, {"Content-Type": "application/json"})
            answer = connection.getresponse()
            assert answer.status == 200, answer.read()
            return answer.read()


@dataclass(frozen=True)
class OnCall(Notified):
    """What an operator has received about a lab."""

    prometheus: Prometheus

    def alerts(self) -> set[str]:
        """Return the names of the pending and the firing alerts."""
        return set(self.prometheus.query("ALERTS", by="alertname"))

    def still_to_come(self) -> list[dict[str, str]]:
        """Return the labels of the alerts that stay pending, and that Alertmanager would not inhibit once they fire."""
        found = self.prometheus.get(
            "query", query='sum without (alertstate) (ALERTS{alertstate="pending"} and ALERTS offset 20s)'
        )
        pending = [each["metric"] for each in found["result"]]
        self.call("POST", [{"labels": each} for each in pending])
        passed = [each["labels"] for each in json.loads(self.call("GET")) if not each["status"]["inhibitedBy"]]
        self.call("POST", [{"labels": each, "endsAt": datetime.now(UTC).isoformat()} for each in pending])
        return [each for each in pending if each in passed]


class _Server(ThreadingHTTPServer):
    request_queue_size = 512  # for all groups at once: a connection that does not fit comes again a second later


@contextmanager
def notifying(configuration: str, folder: Path, address: str) -> Iterator[Notified]:
    """Run Alertmanager during the block. Only the receivers' addresses differ from `configuration`."""
    received: list[dict[str, Any]] = []

    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            received.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write(b"ok")

    with running(_Server(("127.0.0.1", 0), Receiver)) as port:
        url = f"http://127.0.0.1:{port}/"
        configuration = configuration.replace("/etc/prometheus", str(folder))
        (folder / "alertmanager.yml").write_text(f"{configuration}global:\n  pagerduty_url: {url}\n")
        (folder / "slack-url").write_text(url)
        (folder / "pagerduty-key").write_text("lab")
        flags = ["--config.file=alertmanager.yml", "--storage.path=notified", "--cluster.listen-address="]
        with serving([program(ALERTMANAGER), *flags, f"--web.listen-address={address}"], folder, {}, "Listening on"):
            log = (folder / f"{ALERTMANAGER}.log").read_text()
            yield Notified(re.findall(r'"Listening on" address=(\S+)', log)[0], received)


@contextmanager
def on_call(lab: Lab, folder: Path, faster: int = 1, configuration: Any = None) -> Iterator[OnCall]:
    """Monitor the lab with the shipped files. Every rule must evaluate, and every alert must reach Alertmanager.

    Prometheus has the page's configuration by default, which needs `write_ca_file` first.
    """
    address = f"{host_of(lab)}:{PORT}"
    alerting = yaml.safe_load(yaml.safe_dump(block("alertmanagers")).replace("localhost:9093", address))
    with (
        notifying(shortened("alertmanager.yaml", faster), folder, address) as notified,
        scraping(lab, (configuration or block("scrape_configs")) | alerting, folder, faster) as prometheus,
    ):
        wait_until(lambda: prometheus.get("alertmanagers")["activeAlertmanagers"], 60, "Alertmanager", 1)
        operator = OnCall(address, notified.received, prometheus)
        try:
            yield operator
        finally:
            raised = prometheus.get("query", query="sum by (alertname, problem) (count_over_time(ALERTS[1h]))")
            print(raised, operator.pages(), operator.warnings())  # noqa: T201 - shown with a failure
    log = (folder / "prometheus.log").read_text()
    assert not [each for each in ("Evaluating rule failed", "template failed", "Error sending alert") if each in log]
