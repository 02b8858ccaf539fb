#!/opt/etcd-asg-agent/python/bin/python3 -ISB
"""Hands over etcd's kept volume: stops the agent and etcd, unmounts the volume, and runs `volumes detach`.

- The user etcd writes the request, so nothing is stopped until AWS confirms that the instance is terminating.
- The volume is detached only if the kernel confirms that nothing uses it, in any mount namespace.
- Otherwise it stays attached, and only the terminating hook is completed. The instance's end then detaches it.
- Every step can be repeated, because etcd-volume-handover.service retries after a failure.
"""

import argparse
import os
import subprocess
import sys
import time
from pathlib import Path

BEGUN = Path("/run/etcd-volume-handover/begun")
"""While this file exists, the agent, etcd, the mount and the attaching unit refuse to start."""

DEVICE = Path("/run/etcd-data-volume/device")
AGENT = "/usr/bin/etcd-asg-agent"
SERVICES = ("etcd-asg-agent.service", "etcd.service")
MOUNT = "var-lib-etcd.mount"

STOP_SECONDS = 115.0
"""The time to wait for systemd to stop the units. It kills etcd after 90 s, and then the agent after 15 s."""

WAIT_SECONDS = 20.0
"""The time for another process, such as a backup or an operator's shell, to release the filesystem."""


def systemctl(*arguments: str) -> str | None:
    """Run systemctl, and return its error message, or None if it succeeded."""
    command = ["systemctl", *arguments]
    try:
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False, timeout=STOP_SECONDS
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        return str(error)
    return f"{' '.join(command)}: {' '.join(done.stderr.split())}" if done.returncode else None


def why_in_use(device: Path) -> str | None:
    """Return None if the device is unused. O_EXCL also detects a lazy unmount, and a mount in another namespace."""
    try:
        os.close(os.open(device, os.O_RDONLY | os.O_EXCL | os.O_CLOEXEC))
    except FileNotFoundError:
        # A link without its target means that an earlier attempt detached the volume.
        return None if device.is_symlink() else f"{device} does not exist, so the disk is unknown"
    except OSError as error:
        return f"{device.resolve()} cannot be opened exclusively: {error.strerror}"
    return None


def release(wait_seconds: float) -> str | None:
    """Stop the volume's users and unmount it. Return why it must stay attached, or None if it can be detached."""
    if failed := systemctl("stop", "etcd-volume-handover.path", *SERVICES):
        return failed
    # The agent's children outlive it (KillMode=process), such as a restore test's etcd. This fails if there are none.
    systemctl("kill", "--signal=SIGKILL", SERVICES[0])
    deadline = time.monotonic() + wait_seconds
    while True:
        systemctl("stop", MOUNT)  # its result proves nothing about other mount namespaces
        why = why_in_use(DEVICE)
        if why is None or time.monotonic() >= deadline:
            return why
        time.sleep(1)


def detach(*flags: str) -> int:
    """Run `volumes detach`, and return its exit code."""
    return subprocess.run([AGENT, "volumes", "detach", *flags], stdin=subprocess.DEVNULL, check=False).returncode


def main() -> int:
    parser = argparse.ArgumentParser(description="Unmounts and detaches etcd's kept volume. systemd runs this.")
    parser.add_argument("--wait", type=float, default=WAIT_SECONDS, metavar="SECONDS", help="wait for the unmount")
    asked = parser.parse_args()
    if not BEGUN.parent.is_dir():
        print("no handover was requested: only etcd-volume-handover.service runs this script", file=sys.stderr)
        return 2
    if not BEGUN.exists() and detach("--dry-run") != 0:
        print("the termination is not confirmed, so the request is ignored and nothing is stopped", flush=True)
        time.sleep(asked.wait)  # the path unit starts this one again at once, for as long as the request exists
        return 2
    BEGUN.touch()
    why = release(asked.wait)
    if why is None:
        print("the agent and etcd are stopped, and the volume is unmounted", flush=True)
    else:
        print(f"the volume stays attached until the instance ends, because it may be in use: {why}", flush=True)
    return detach() if why is None else detach("--hook-only")


if __name__ == "__main__":
    sys.exit(main())
