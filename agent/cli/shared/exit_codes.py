"""The exit codes that all commands share. 0 is success."""

EXIT_FAILED = 1
EXIT_USAGE = 2  # invalid settings or arguments
EXIT_INTERRUPTED = 130
