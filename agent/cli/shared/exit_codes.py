"""The exit codes that all commands share. 0 is success."""

from __future__ import annotations

EXIT_FAILED = 1
EXIT_INTERRUPTED = 130

EXIT_BAD_SETTINGS = 2
