"""`etcd-asg-agent run`: starts the daemon, and ends the process when it returns."""

import argparse
import gc
import logging
import os
from functools import partial
from typing import NoReturn

from agent.cli.shared.exit_codes import EXIT_FAILED
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.model.faults import CallError
from agent.settings.problems import SettingsError

DESCRIPTION = """\
Runs the agent until SIGTERM. Stopping the agent does not stop etcd or change
the member list."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    add_settings_arguments(parser, for_units=True)
    parser.set_defaults(command=_run)


def _run(args: argparse.Namespace) -> NoReturn:
    """Run the agent, then exit at once. A normal exit would wait for upload threads for as long as S3 hangs."""
    gc.disable()  # imported modules are never garbage, and scanning them takes a tenth of the start time
    from agent.daemon.run import run  # noqa: PLC0415 - it must happen here, while the collector is off

    gc.freeze()
    gc.enable()
    try:
        code = run(args.config, partial(load_settings, args))
    except SettingsError, CallError:
        raise  # raised before the first round; `main` prints them
    except Exception:
        logging.getLogger(__name__).exception("unexpected exception")
        code = EXIT_FAILED

    logging.shutdown()
    os._exit(code)
