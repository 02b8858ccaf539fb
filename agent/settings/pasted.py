"""Explains text that was pasted into the settings from etcd's own configuration, or from a web page.

Such text often has flags that the agent sets itself. `OWN_FLAGS` lists them. That list is not only advice: it is what
makes `etcd.extra` refuse a flag.
"""

import re
import unicodedata

from agent.settings import spellings

_OWN_FILE = 'with tls.mode = "files"'
OWN_FLAGS = (
    ("heartbeat-interval", "use etcd.heartbeat_ms"),
    ("election-timeout", "use etcd.election_ms"),
    ("quota-backend-bytes", "use etcd.quota_backend_bytes"),
    ("auto-compaction-.*", 'use etcd.auto_compaction_retention, which is a time such as "1h", and never revisions'),
    ("data-dir|wal-dir", "use etcd.data_root"),
    ("(?:listen|advertise|initial-advertise)-(client|peer|metrics)-urls", r"remove it, or set etcd.\1_port"),
    ("(?:client-)?(?:trusted-(ca)|(cert|key))-file", rf"use tls.\1\2, {_OWN_FILE}"),
    ("peer-(?:client-)?(?:trusted-(ca)|(cert|key))-file", rf"use tls.peer_\1\2, {_OWN_FILE}"),
    ("(peer-)?(client-cert-auth|auto-tls)", "use tls.mode"),
    ("name", "remove it: a member is named after its instance, and the cluster by cluster.name"),
    ("force-new-cluster", "remove it: `etcd-asg-agent recover` restarts a cluster that has lost its quorum"),
    ("config-file", "write that file's flags into [etcd.extra]"),
    ("initial-(?!corrupt-check|election-tick-advance).*|discovery.*", "remove it: the agents find the members in EC2"),
    ("(listen-|advertise-|proxy).*", "remove it"),
)
"""Patterns of the flags that `etcd.extra` refuses, each with what to do instead.

The agent sets most of these flags itself. With another identity, address or directory, a member could start in the
wrong cluster or on the wrong disk.

The first pattern that matches counts, so the general ones come last. The advice may refer to the pattern's groups. Of
the two groups in a pattern for TLS files only one can match, and the other is empty. For example, `peer-key-file` gets
"use tls.peer_key".
"""

_LOOKALIKE = re.compile("[\u00a0\u00ad\u2000-\u201f\u2028-\u202f\u2060\u2212\u3000\ufeff]")
"""Typographic spaces, dashes and quotes, and invisible characters."""
_OTHER_SYNTAX = (
    (r"(- +)?--[a-z]|((export +)|Environment=\"?)?ETCD_", 'write etcd\'s flags below [etcd.extra], as name = "value"'),
    (r"[\w.-]+:( |$)", 'that is YAML: write name = "value"'),
    (r"[\w.-]+ *= *[\w/]", "put the value in double quotes"),
)
"""How a line that is not TOML may begin, each with its fix."""


def own_flag(flag: str) -> str:
    """Return why `etcd.extra` refuses this flag and what to do instead, or "" if it does not."""
    remedies = (match.expand(remedy) for pattern, remedy in OWN_FLAGS if (match := re.fullmatch(pattern, flag)))
    return next((f"the agent sets {flag} itself; {remedy}" for remedy in remedies), "")


def misplaced_flag(key: str) -> str:
    """Return where an unknown setting belongs if it may be a flag or a variable of etcd, or else ""."""
    flag = spellings.flag(key.removeprefix("etcd."))
    # A name that begins like the agent's own variables is a mistake in one of those, and no variable of etcd.
    if key.startswith("ETCD_ASG_") or not re.fullmatch(r"[a-z0-9-]{1,80}", flag):
        return ""
    # Unless the agent sets that flag, only a name of several words is taken for a possible flag of etcd.
    return own_flag(flag) or (f"if it is a flag of etcd, write {flag} below [etcd.extra]" if "-" in flag else "")


def lookalikes(text: str) -> str:
    """Return a request to replace the typographic spaces, quotes and dashes in the text, or "" if it has none."""
    names = [
        f"{unicodedata.name(character).lower()} (U+{ord(character):04X})"
        for character in sorted({*_LOOKALIKE.findall(text)})
    ]
    return f"retype the {' and the '.join(names)} in plain ASCII" if names else ""


def fix_for_line(line: str) -> str:
    """Return how to correct a line that is not valid TOML, or "" if that is unknown."""
    return lookalikes(line) or next((fix for start, fix in _OTHER_SYNTAX if re.match(start, line.strip())), "")
