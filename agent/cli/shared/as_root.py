"""Protects a command that runs as root from the user who owns the data root.

That user can replace a folder, such as `quarantine/`, by a symbolic link. A command of root that followed the link
could then read, overwrite or delete files anywhere on the machine.
"""

from pathlib import Path

from agent.cli.shared import console
from agent.system import links
from agent.tls.certificate_sets import current_set


def distrust_links(data_root: Path) -> None:
    """Make this process follow no link in the data root, except to the certificates. If that fails, warn and go on."""
    try:
        links.follow_none_in(data_root, trusted=current_set(data_root))
    except OSError as error:
        # Some kernels and containers lack this protection. The commands must work there too.
        what = f"root cannot be kept from following links in {data_root} ({error.strerror})"
        fix = "That needs Linux 5.14 and CAP_SYS_ADMIN. Without them, run commands as that folder's owner"
        console.note(f"etcd-asg-agent: warning: {what}. {fix}")
