"""The renewal job of tls.md: its units and its script as the page prints them."""

import re

from tests.kit.manual.pages import Block, tokens

SECTION = "tls.md#renew-a-clients-certificate"
SCRIPT = "/usr/local/bin/renew-etcd-client"
SERVICE, TIMER = "etcd-renew@.service", "etcd-renew@.timer"


def units() -> dict[str, str]:
    """Return each unit's text by the name in its first line."""
    texts = (token.content for section, token in tokens() if section == SECTION and token.info == "text")
    return {text.partition("\n")[0].removeprefix("# "): text for text in texts}


def command_line(machine: str) -> list[str]:
    """Return the command that the service runs for this machine."""
    (line,) = re.findall(r"^ExecStart=(.*)$", units()[SERVICE], re.MULTILINE)
    return line.replace("%i", machine).split()


def copying_locally(script: Block, folder: str) -> Block:
    """Return the page's script with a copy into a local folder, because the lab has no SSH."""
    return script.filled({"rsync --perms --delay-updates": "cp -p", "app@$machine:/etc/app/etcd": folder})
