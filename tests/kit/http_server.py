"""The settings and the sources with which a test starts the agent's HTTP server."""

import os
from argparse import Namespace
from pathlib import Path

from agent.cli.shared.settings_arguments import load_settings
from agent.settings.schema import Settings
from agent.telemetry.status import Sources

EMPTY_SOURCES = Sources(lambda _: (b"", ""), lambda: (True, "it beats"), lambda: (True, "it serves"), dict)


def listening_at(address: str, port: int) -> Settings:
    given = ["cluster.name=prod", "storage.bucket=acme", f"http.listen={address}:{port}"]
    return load_settings(Namespace(config=Path(os.devnull), settings=given))
