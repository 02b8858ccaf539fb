"""Checks the variables of packer/etcd.pkr.hcl. Packer itself would do that only after minutes of building."""

import os
import re
from collections.abc import Iterator, Mapping
from difflib import get_close_matches

from deploy.programs import ROOT, Failed

TEMPLATE = "packer/etcd.pkr.hcl"

TEXT = r'"(?:[^"\\\n]|\\.)*"'
ACCOUNT = r'"\d{12}"|[1-9]\d{11}'
"""Packer drops the leading zero of an ID without quotes."""
TAG = rf"(?:[\w-]+|{TEXT})\s*[=:]\s*(?:{TEXT}|[\d.]+|true|false)"


def _list_of(item: str) -> str:
    return rf"\[\s*(?:(?:{item})\s*(?:,\s*|(?=\])))*\]"


FORMS = frozendict(
    encrypted=("true|false", "true or false"),
    private_subnet=("true|false", "true or false"),
    session_manager=("true|false", "true or false"),
    root_volume_gib=(r"[1-9]\d*", "a number of GiB, such as 30"),
    share_with=(_list_of(ACCOUNT), """a list of accounts, as in --var 'share_with=["444455556666"]'"""),
    ssh_from=(_list_of(r'"[\da-fA-F.:]+/\d+"'), """a list of blocks, as in --var 'ssh_from=["203.0.113.7/32"]'"""),
    tags=(rf"\{{\s*(?:{TAG} *(?:[,\n]\s*|(?=\}})))*\}}", """a map, as in --var 'tags={team="platform"}'"""),
)
"""For each variable that is no string: a pattern for its value, and the same in words."""


def declared() -> list[str]:
    return re.findall(r'^variable "(\w+)"', (ROOT / TEMPLATE).read_text(encoding="utf-8"), re.MULTILINE)


def require_valid(variables: Mapping[str, str | None]) -> None:
    """Raise Failed for a name or a value that Packer would refuse. No value is printed: it may hold a secret."""
    names = declared()
    for name, value in variables.items():
        if name not in names:
            similar = get_close_matches(name.lower(), names, n=1)
            advice = f"Did you mean {similar[0]}?" if similar else f"It has: {', '.join(names)}."
            raise Failed(f"Nothing was built. {TEMPLATE} has no variable {name}. {advice}")
        if name in FORMS and not re.fullmatch(FORMS[name][0], value or "", re.ASCII):
            raise Failed(f"Nothing was built. The variable {name} must be {FORMS[name][1]}.")

    packages = variables.get("packages")
    if packages is not None and not any((ROOT / packages).glob("etcd-asg-agent_*.deb")):
        raise Failed(
            f"Nothing was built. The variable packages names {ROOT / packages}, which has no .deb of the agent. "
            "Leave it out, or pass a ready package as --package."
        )


def unchecked_sources() -> Iterator[str]:
    """Yield each other place from which Packer would take a variable, which would be neither checked nor remembered."""
    for name in declared():
        if f"PKR_VAR_{name}" in os.environ:
            yield f"PKR_VAR_{name} would reach Packer unchecked: unset it. deploy/image takes it as --var {name}=…"
    for file in sorted(ROOT.glob("packer/*.auto.pkrvars.*")):
        if file.suffix in (".hcl", ".json"):
            yield f"{file} would reach Packer unchecked: move it away. deploy/image takes its variables as --var"
