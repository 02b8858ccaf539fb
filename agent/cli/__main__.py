"""Runs the command line as `python -m agent.cli`."""

import sys

from agent.cli.main import main

sys.exit(main())
