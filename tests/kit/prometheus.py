"""Runs a real Prometheus on a lab, with the configuration that docs/tasks/monitoring.md shows."""

import http.client
import json
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urlsplit

import pytest
import yaml  # type: ignore[import-untyped]

from lab.aws.foundation import OPERATOR
from lab.client import Lab
from tests.kit.checkout import ROOT
from tests.kit.lab.harness import wait_until
from tests.kit.lab.own_machine import OwnMachine
from tests.kit.manual.pages import Block, blocks_to_run

PAGE = (ROOT / "docs/tasks/monitoring.md").read_text(encoding="utf-8")
PORT = 9090
CA_FILE = "etcd-ca.crt"
CA_SECTION = "monitoring.md#scrape-configuration"


def program(name: str) -> str:
    """Return the path of one of Prometheus's programs; empty if neither the system nor `make promtool` has it."""
    return shutil.which(name) or shutil.which(ROOT / ".cache" / "promtool" / "usr" / "bin" / name) or ""


def needs(name: str) -> pytest.MarkDecorator:
    return pytest.mark.skipif(not program(name), reason=f"no {name}: `make tools promtool` fetches it")


def block(key: str, page: str = PAGE) -> Any:
    """Return the page's only block of YAML or JSON that has this key, parsed."""
    (found,) = (each for each in re.findall(r"^ *```\w+\n(.*?)^ *```$", page, re.MULTILINE | re.DOTALL) if key in each)
    return yaml.safe_load(found)


def without_tls() -> Any:
    """Return the page's configuration without the two lines that it says to delete if no cluster has `http.tls`."""
    configuration = block("scrape_configs")
    for line in ("scheme", "tls_config"):
        del configuration["scrape_configs"][0][line]
    return configuration


def write_ca_file(operator: OwnMachine, folder: Path, *clusters: str, commands: Block | None = None) -> None:
    """Run the page's commands for these clusters, and copy their file to Prometheus's folder."""
    commands = commands or blocks_to_run(CA_SECTION)[0]
    script = commands.filled({"in prod;": f"in {' '.join(clusters)};"}).script
    done = operator.execute(["sh", "-c", script])
    assert done.returncode == 0, done.stderr
    shutil.copy(operator.home / CA_FILE, folder)


@dataclass(frozen=True)
class Prometheus:
    host: str

    def get(self, path: str, **parameters: str) -> Any:
        """Return the data of a call to the API. An invalid query fails the test."""
        connection = http.client.HTTPConnection(self.host, PORT, timeout=60)
        try:
            connection.request("GET", f"/api/v1/{path}?{urlencode(parameters)}")
            answer = json.load(connection.getresponse())
        finally:
            connection.close()
        assert answer["status"] == "success", (parameters, answer)
        return answer["data"]

    def query(self, expression: str, by: str = "instance") -> dict[str, float]:
        """Return the values that are not NaN, by the value of one label."""
        found = self.get("query", query=expression)["result"]
        return {each["metric"].get(by, ""): float(each["value"][1]) for each in found if each["value"][1] != "NaN"}


def shortened(name: str, factor: int) -> str:
    """Return a file of docs/ with every wait and window divided by `factor`."""
    seconds = {"s": 1, "m": 60, "h": 3600, "d": 86400}
    text = (ROOT / "docs" / name).read_text(encoding="utf-8")
    return re.sub(r"\b(\d+)([smhd])\b", lambda found: f"{int(found[1]) * seconds[found[2]] // factor}s", text)


def host_of(lab: Lab) -> str:
    """Return an address that no other lab has."""
    return str(urlsplit(lab.endpoint).hostname)


@contextmanager
def serving(command: list[str], folder: Path, environment: dict[str, str], ready: str) -> Iterator[None]:
    """Run a server during the block, which begins once it has logged `ready`."""
    log = folder / f"{Path(command[0]).name}.log"
    with log.open("w") as output:
        process = subprocess.Popen(command, cwd=folder, env=environment, stderr=output)
    try:
        wait_until(lambda: ready in log.read_text() or process.poll(), 60, f"{log.stem} to start")
        assert process.poll() is None
        yield
    finally:
        process.kill()
        process.wait()
        sys.stdout.write(log.read_text())  # pytest shows it with a test that failed


@contextmanager
def scraping(lab: Lab, configuration: Any, folder: Path, faster: int = 1) -> Iterator[Prometheus]:
    """Run Prometheus during the block. Only EC2's endpoint and the intervals differ from `configuration`.

    The page's configuration needs `write_ca_file` first.
    """
    configuration["global"] |= {"scrape_interval": "4s", "evaluation_interval": "2s"}
    for job in configuration["scrape_configs"]:
        job["ec2_sd_configs"][0] |= {"endpoint": lab.endpoint, "refresh_interval": "3s"}
    (folder / "prometheus.yml").write_text(yaml.safe_dump(configuration))
    (folder / "alerts.yaml").write_text(shortened("alerts.yaml", faster))
    host = host_of(lab)
    flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={host}:{PORT}"]
    keys = {name.upper(): value for name, value in OPERATOR.items()} | {"AWS_EC2_METADATA_DISABLED": "true"}
    with serving([program("prometheus"), *flags], folder, keys, "Server is ready"):
        yield Prometheus(host)
