"""The exit codes that all commands share, and the manual's text for every exit code."""

EXIT_FAILED = 1
EXIT_USAGE = 2  # invalid settings or arguments
EXIT_INTERRUPTED = 130

# A code that only one command returns is defined by that command, such as 3 and 4 in `status/command.py`.
MEANINGS = {
    0: "Success.",
    EXIT_FAILED: "Failure. The cause is on standard error, unless the command's report gives it.",
    EXIT_USAGE: "Invalid settings or arguments. From `run` also a setup that must be fixed first, such as a bucket "
    "that ignores conditional writes, on an instance without a member. "
    "systemd restarts the agent after any other code, but not after this one.",
    3: "From `status --check`: the cluster is degraded.",
    4: "From `status --check`: the cluster has no quorum.",
    EXIT_INTERRUPTED: "Interrupted by Ctrl-C. It waits for a running call to etcd, but not for a snapshot. "
    "Another Ctrl-C after one second does not wait, and can interrupt the clean-up.",
    255: "From `lab on`: the instance lost power, or the command was killed. "
    "Otherwise `lab on` exits with the code of its command.",
}
"""The text for each exit code in the man page and the reference."""
