"""Prometheus discovers and scrapes a lab as monitoring.md says, and answers every query of docs/dashboard.json."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from lab.client import Lab
from lab.etcd import members
from tests.kit.background import in_background
from tests.kit.checkout import ROOT
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import a_follower, all_ready, fetch, stop_agent, wait_until
from tests.kit.lab.named_clusters import Cluster, succeeded
from tests.kit.lab.own_machine import own_machine
from tests.kit.lab.recovery import PACE, TIMING_UNDER_LOAD, on_machine
from tests.kit.lab.several_clusters import OneCluster, add_cluster
from tests.kit.manual.pages import Blocks, runs
from tests.kit.prometheus import CA_FILE, CA_SECTION, Prometheus, block, needs, scraping, without_tls, write_ca_file

pytestmark = [pytest.mark.lab, needs("prometheus")]

SETTINGS: dict[str, dict[str, Any]] = {"timing": TIMING_UNDER_LOAD, "snapshots": {"interval": "10s"}}
TEXT = (ROOT / "docs" / "dashboard.json").read_text(encoding="utf-8")
DASHBOARD = json.loads(re.sub(r"\$cluster|\$\{cluster\}", "lab", TEXT).replace("$__rate_interval", "1m"))
PANELS = {panel["title"]: panel for panel in DASHBOARD["panels"] if panel["type"] != "row"}
QUERIES: list[str] = [target["expr"] for panel in PANELS.values() for target in panel["targets"]]
OF_TLS = [each for each in QUERIES if "_expiry_" in each]


@pytest.fixture
def lab(make_lab: MakeLab) -> Lab:
    return make_lab(settings=SETTINGS, pace=PACE)


@pytest.fixture
def prometheus(lab: Lab, tmp_path: Path) -> Iterator[Prometheus]:
    with scraping(lab, without_tls(), tmp_path) as running:
        wait_until(lambda: all_ready(lab), 120, "three ready members")
        yield running


def shown(value: float, mappings: list[dict[str, Any]]) -> str:
    """Return a value as Grafana's value mappings turn it into text."""
    words = {key: to["text"] for each in mappings if each["type"] == "value" for key, to in each["options"].items()}
    return str(words.get(f"{value:g}", f"{value:g}"))


def stat(prometheus: Prometheus, title: str) -> str:
    panel = PANELS[title]
    values = (value for each in panel["targets"] for value in prometheus.query(each["expr"]).values())
    return " ".join(shown(value, panel["fieldConfig"]["defaults"]["mappings"]) for value in values)


def table(prometheus: Prometheus, title: str) -> dict[str, dict[str, str]]:
    """Return a table's rows by instance, merged, renamed and mapped as its panel says."""
    panel = PANELS[title]
    columns = panel["transformations"][-1]["options"]["renameByName"]
    mappings = {
        override["matcher"]["options"]: each["value"]
        for override in panel["fieldConfig"]["overrides"]
        for each in override["properties"]
        if each["id"] == "mappings"
    }
    rows: dict[str, dict[str, str]] = {}
    for target in panel["targets"]:
        field = f"Value #{target['refId']}"
        for each in prometheus.get("query", query=target["expr"])["result"]:
            cells = {**each["metric"], field: shown(float(each["value"][1]), mappings.get(columns.get(field), []))}
            rows.setdefault(cells["instance"], {}).update({columns[k]: v for k, v in cells.items() if k in columns})
    return rows


def wait_stats(prometheus: Prometheus, wanted: dict[str, str]) -> None:
    for title, text in wanted.items():
        wait_until(lambda: stat(prometheus, title) == text, 120, f"{title}: {text}", 0.5)  # noqa: B023 - called at once


def wait_column(prometheus: Prometheus, title: str, column: str, wanted: dict[str, str]) -> None:
    def is_shown() -> bool:
        return {instance: row.get(column) for instance, row in table(prometheus, title).items()} == wanted

    wait_until(is_shown, 120, f"{column}: {wanted}", 0.5)


def test_every_panel_has_data_and_shows_a_healthy_cluster(lab: Lab, prometheus: Prometheus) -> None:
    # A query with a fallback has data even if one of its metrics is misspelled, so each selector is queried too.
    queries = [each for each in QUERIES if each not in OF_TLS]
    selectors = {selector for each in queries for selector in re.findall(r"\w+\{[^}]*\}", each)}
    address = lab.addresses()[0]
    with in_background(lambda: members.put(address, "key", "value"), 0.5):
        for query in (*queries, *selectors):
            wait_until(lambda: prometheus.query(query), 120, f"data for {query}", 0.5)  # noqa: B023 - called at once

    metric, label = re.findall(r"\w+", DASHBOARD["templating"]["list"][1]["query"].removeprefix("label_values"))
    assert prometheus.get(f"label/{label}/values", **{"match[]": metric}) == ["lab"]
    wait_stats(
        prometheus,
        {
            "Verdict": "Healthy",
            "Voters": "3 3 3",
            "May still fail": "1",
            "Loss of a zone": "tolerated",
            "Hold": "off",
            "Writes at risk": "none",
            "Generation": "1",
            "Agents down": "0",
            "Need an operator": "0",
        },
    )
    wait_column(prometheus, "Members", "Zone", {each.id: each.zone for each in lab.instances()})
    pages = {each.id: f"http://{each.address}:9379" for each in lab.instances()}
    wait_column(prometheus, "What each agent does", "Page", pages)

    def is_complete() -> bool:
        rows = table(prometheus, "Members")
        columns = PANELS["Members"]["transformations"][-1]["options"]["renameByName"]
        roles = sorted(row.get("Role", "") for row in rows.values())
        return roles == ["follower", "follower", "leader"] and all(len(row) == len(columns) for row in rows.values())

    wait_until(is_complete, 120, "a leader and two followers, with every column", 0.5)

    # Prometheus has the operator's keys, with which the lab itself only creates resources.
    called = {
        f"ec2:{each['operation']}"
        for each in lab.counters()
        if each["caller"] == "operator" and each["service"] == "ec2"
    }
    assert {each for each in called if ":Describe" in each} == set(block("Action")["Action"])


@pytest.mark.timeout(600)
def test_dashboard_and_alerts_follow_the_failures(lab: Lab, prometheus: Prometheus) -> None:
    victim = a_follower(lab)
    one, other = (each for each in lab.instances() if each.id != victim.id)

    def alerts() -> dict[str, str]:
        found = (each for each in prometheus.get("alerts")["alerts"] if each["labels"]["alertname"] == "EtcdAgentDown")
        return {each["labels"]["instance"]: each["annotations"]["runbook_url"] for each in found}

    wait_stats(prometheus, {"Verdict": "Healthy"})
    stop_agent(lab, victim)
    wait_column(prometheus, "What each agent does", "Agent", {victim.id: "down", one.id: "up", other.id: "up"})
    wait_stats(prometheus, {"Agents down": "1", "Voters": "3 3 3"})
    links = {f"http://{each.address}:9379/runbook#etcdagentdown": each for each in (one, other)}
    linked = wait_until(lambda: links.get(alerts().get(victim.id, "")), 120, "an alert that links to another agent")
    _, runbook = wait_until(lambda: fetch(linked, "/runbook"), 60, "the runbook")
    assert 'id="etcdagentdown"' in runbook

    lab.stop(victim.id)
    wait_until(lambda: not alerts(), 120, "discovery to drop the stopped instance")
    wait_stats(prometheus, {"Verdict": "Degraded", "Voters": "3 3 2", "May still fail": "0"})
    wait_stats(prometheus, {"Loss of a zone": "not tolerated"})

    assert on_machine(lab, one, "hold", "on", "--why", "a test").returncode == 0
    wait_stats(prometheus, {"Hold": "on hold"})

    lab.freeze(other.id)
    wait_stats(prometheus, {"Verdict": "No quorum"})
    wait_column(prometheus, "Members", "Role", {one.id: "sees no leader", other.id: "silent"})
    lab.thaw(other.id)


@runs(CA_SECTION)
@pytest.mark.tier("release")
@pytest.mark.timeout(600)
def test_two_clusters_with_their_own_cas_and_a_plain_one_are_scraped(
    make_lab: MakeLab, tmp_path: Path, blocks: Blocks
) -> None:
    account = make_lab(instances=1, cluster="dev", settings=SETTINGS, pace=PACE, enforces_iam=True)
    secured = {"tls": {"mode": "ca", "kms_key_id": "alias/aws/ssm"}, "http": {"tls": True}}
    labs = [add_cluster(account, name, secured, instances=1) for name in ("lab", "staging")]
    commands = next(blocks)
    configuration = block("scrape_configs")
    configuration["scrape_configs"][0]["relabel_configs"][:0] = block("regex: dev|test")
    configuration["global"] |= block("external_labels")["global"]
    with own_machine(account) as administrator:
        first, second = (Cluster.of(lab, administrator) for lab in labs)
        policies = [administrator.run("iam-policy", "--for", "operator", "--cluster", lab.name).stdout for lab in labs]
        operator = administrator.under("operator-of-both", *policies)
        first.wait_healthy()
        second.wait_healthy()

        write_ca_file(first.operator, tmp_path, "lab", commands=commands)
        with pytest.raises(AssertionError, match="denied"):
            write_ca_file(first.operator, tmp_path, "staging", "lab")
        assert (operator.home / CA_FILE).read_text() == (tmp_path / CA_FILE).read_text()

        with scraping(account, configuration, tmp_path) as prometheus:
            up = {"lab": 1, "staging": 0, "dev": 1, "lab-etcd": 1, "staging-etcd": 1, "dev-etcd": 1}
            wait_until(lambda: prometheus.query("up", by="job") == up, 120, "all but the agent with another CA", 0.5)
            write_ca_file(operator, tmp_path, "lab", "staging")
            wait_until(lambda: prometheus.query("up", by="job") == up | {"staging": 1}, 120, "all targets", 0.5)

            (secure,) = first.lab.instances()
            (plain,) = OneCluster(account, "dev").instances()
            wait_column(prometheus, "What each agent does", "Page", {secure.id: f"https://{secure.address}:9379"})
            assert prometheus.query('up{job="dev"}', by="agent_url") == {f"http://{plain.address}:9379": 1}
            succeeded(first.type("tls issue --client app --machine app-1 --out app"))

            def has_each_expiry() -> bool:
                first.summary()  # an agent that nobody asks reads the clients' records only once an hour
                return [len(prometheus.query(f"{each} > 0")) for each in OF_TLS] == [1, 1, 1]

            wait_until(has_each_expiry, 120, "the TLS panels", 0.5)
