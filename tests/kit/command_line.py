"""Parses the flags for settings, as each command does."""

import argparse
from pathlib import Path

from agent.cli.main import main
from agent.cli.shared.settings_arguments import add_settings_arguments


def parsed_arguments(*given: str, config: Path, as_json: bool = False) -> argparse.Namespace:
    parser = argparse.ArgumentParser()
    add_settings_arguments(parser)
    parser.set_defaults(json=as_json)
    return parser.parse_args(["--config", str(config), *given])


def run_config(verb: str, *given: str, config: Path, as_json: bool = False) -> int:
    """Run `config check` or `config show`, and return the exit code."""
    return main(["config", verb, "--config", str(config), *given, *["--json"] * as_json])
