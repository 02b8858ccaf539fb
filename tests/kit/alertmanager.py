"""Runs a real Prometheus and Alertmanager on a lab. A local server stands in for PagerDuty and Slack."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import yaml  # type: ignore[import-untyped]

from agent.lab.client import Lab
from tests.kit.aws.moto_server import running
from tests.kit.lab.harness import wait_until
from tests.kit.prometheus import Prometheus, block, host_of, program, scraping, serving, shortened

ALERTMANAGER = "prometheus-alertmanager"


@dataclass(frozen=True)
class OnCall:
    """What an operator has received."""

    prometheus: Prometheus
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

    def alerts(self, state: str = "pending|firing") -> set[str]:
        return set(self.prometheus.query(f'ALERTS{{alertstate=~"{state}"}}', by="alertname"))


@contextmanager
def on_call(lab: Lab, folder: Path, faster: int = 1) -> Iterator[OnCall]:
    """Monitor the lab with the shipped files. Every rule must evaluate, and every alert must reach Alertmanager."""
    received: list[dict[str, Any]] = []

    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            received.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b"ok")

    address = f"{host_of(lab)}:9093"
    alerting = yaml.safe_load(yaml.safe_dump(block("alertmanagers")).replace("localhost:9093", address))
    with running(ThreadingHTTPServer(("127.0.0.1", 0), Receiver)) as port:
        url = f"http://127.0.0.1:{port}/"
        shipped = shortened("alertmanager.yaml", faster).replace("/etc/prometheus", str(folder))
        (folder / "alertmanager.yml").write_text(f"{shipped}global:\n  pagerduty_url: {url}\n")
        (folder / "slack-url").write_text(url)
        (folder / "pagerduty-key").write_text("lab")
        flags = ["--config.file=alertmanager.yml", "--storage.path=notified", "--cluster.listen-address="]
        with (
            serving([program(ALERTMANAGER), *flags, f"--web.listen-address={address}"], folder, {}, "Listening on"),
            scraping(lab, block("scrape_configs") | alerting, folder, faster) as prometheus,
        ):
            wait_until(lambda: prometheus.get("alertmanagers")["activeAlertmanagers"], 60, "Alertmanager", 1)
            operator = OnCall(prometheus, received)
            try:
                yield operator
            finally:
                raised = prometheus.query("count_over_time(ALERTS[1h])", "alertname")
                print(raised, operator.pages(), operator.warnings())  # noqa: T201 - shown with a failure
    log = (folder / "prometheus.log").read_text()
    assert not [each for each in ("Evaluating rule failed", "template failed", "Error sending alert") if each in log]
