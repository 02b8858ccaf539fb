"""Finds settings that are ignored, or that are read differently from how they were probably meant.

A cluster may already run with such a setting. So it keeps its meaning, and gets a warning instead of a refusal.
"""

import re
from collections.abc import Iterator, Mapping
from datetime import timedelta
lazy import difflib  # valid settings need no suggestion

from agent.settings.declaration import CLUSTER_VARIABLE, ENVIRONMENT_PREFIX, Declaration
from agent.settings.problems import Doubt
from agent.settings.table import Table

_OUR_VARIABLE = re.compile(r"ETCD[-_]ASG[-_]AGENT[-_.]+([-\w.]{1,100})", re.IGNORECASE | re.ASCII)
"""Matches the agent's variables and their misspellings, such as ETCD_ASG_AGENT_CLUSTER_NAME with single underscores."""

_IPV4_IN_A_LIST = re.compile(r"(^|, ?)[0-9]+(\.[0-9]+){3}(,|$)")
_EVERY_INSTANCE = "a correction changes what is read, so make it on all instances together"


def ignored_variables(env: Mapping[str, str], declared: Mapping[str, Declaration]) -> Iterator[Doubt]:
    """Yield a doubt for each variable that looks like the agent's, and that nothing reads.

    The doubt's key is the setting that was probably meant, or "". The value is not shown, because it may be a password.
    """
    for variable in sorted(env):
        ours = _OUR_VARIABLE.fullmatch(variable)
        # The loader reads each variable with the right prefix, and refuses an unknown one itself. `CLUSTER_VARIABLE`
        # is no setting, but the commands read it in place of `--cluster`.
        if not ours or variable.startswith(ENVIRONMENT_PREFIX) or variable == CLUSTER_VARIABLE:
            continue

        key = _meant(re.sub(r"[-_.]+", "_", ours[1].lower()), declared)
        name = declared[key].variable if key else f"{ENVIRONMENT_PREFIX}SECTION__KEY"
        yield Doubt(
            key,
            f"the variable {variable} is ignored",
            f"it does not set {key or 'anything'}",
            f"remove it, or name it {name} (with double underscores) if its value is to apply",
        )


def _meant(name: str, declared: Mapping[str, Declaration]) -> str:
    """Return the only key that a name such as "cluster_name" or "bucket" resembles, or ""."""
    # First look for a misspelling of a whole key. Otherwise `name` may be a setting's name without its section.
    keys = {key.replace(".", "_"): key for key in declared}
    close = [keys[match] for match in difflib.get_close_matches(name, keys, n=1, cutoff=0.9)]
    candidates = close or [key for key, declaration in declared.items() if declaration.name == name]
    return candidates[0] if len(candidates) == 1 else ""


def of_value(declared: Declaration, source: str, raw: object, value: object) -> Doubt | None:
    """Return the doubt about a setting that was given as `raw` and read as `value`, or None if there is none.

    `source` says where it was given, for the message. Each branch is one known mistake that still parses.
    """
    key = declared.key
    if isinstance(declared.kind, Table) and isinstance(value, tuple) and (cause := declared.kind.doubt(value, raw)):
        fix = f'write a table such as {{ a = "b", c = "d" }}; {_EVERY_INSTANCE}'
    elif key == "storage.prefix" and isinstance(value, str) and re.fullmatch("'.*'", value):
        cause = "the quotes are part of every key in the bucket"
        fix = "remove them only before the cluster is formed: with another prefix, the agents find no records"
    elif key == "tls.names" and isinstance(value, str) and _IPV4_IN_A_LIST.search(value):
        cause = "an IP address becomes a DNS name of the certificates, which clients do not match with an address"
        fix = "remove the address, and give the clients a DNS name"
    elif key == "etcd.auto_compaction_retention" and isinstance(value, timedelta) and 0 < value.total_seconds() < 1:
        cause = "etcd is given whole seconds, and never compacts with 0"
        fix = 'write at least "1s", or "0s" to keep all history'
    else:
        return None
    return Doubt(declared.key, f"{declared.key} ({source}) is read as {declared.kind.toml(value)}", cause, fix)
