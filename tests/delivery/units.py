"""The systemd units: their names, their files, and the default settings that they must agree with."""

import configparser
from pathlib import Path

from agent.settings import loading
from tests.kit.checkout import ROOT

AGENT, ETCD = "etcd-asg-agent.service", "etcd.service"

VOLUME, MOUNT = "etcd-data-volume.service", "var-lib-etcd.mount"

UNITS = ROOT / "systemd"
DEFAULTS = loading.load(None, flags={"cluster.name": "prod", "storage.bucket": "acme"})


def unit(name: str | Path) -> configparser.ConfigParser:
    parsed = configparser.ConfigParser(strict=False, interpolation=None)
    parsed.optionxform = str  # type: ignore[assignment, method-assign]
    parsed.read_string((UNITS / name).read_text())
    return parsed
