"""Says how to convert a source that is too old for the installed etcd. Pure.

etcd converts its data when it runs on it, by one minor version. So the operator runs each skipped version once.
"""

from collections.abc import Sequence

from agent.model.etcd.versions import ONE_LINE_AT_A_TIME, Minor, dotted

RESTORE = "etcdutl snapshot restore FILE --skip-hash-check --data-dir DIR"
"""A bare database has no hash to check. `recover` has checked the file already."""

RUN = (
    "etcd --data-dir DIR --listen-peer-urls http://127.0.0.1:12380 "
    "--listen-client-urls http://127.0.0.1:12379 --advertise-client-urls http://127.0.0.1:12379"
)
"""On an instance, the member has etcd's usual ports."""

RESULT = "DIR/member/snap/db"
"""The converted data. `etcdctl snapshot save` would need root's password, and the data's root may have none.

That file lists the etcd that has converted it as a member without an agent, so `recover` needs `--exclude unmanaged`.
"""


def how_to_convert(skipped_lines: Sequence[Minor], *, serves: bool) -> str:
    """Return the advice for a source on which these minor versions must run first. There is at least one.

    `serves` says that a cluster serves on the instances. An older etcd there could not restart its members.
    """
    first, *later = map(dotted, skipped_lines)
    repeats = "".join(f" Repeat the second command with etcd {line}." for line in later)
    install = "" if serves else f" Or install etcd {first} on the instances."
    return (
        f"{ONE_LINE_AT_A_TIME}, so convert the data with etcd {first}: run `{RESTORE}`, and then for 10 s `{RUN}`."
        f"{repeats} Then recover with `--from {RESULT} --exclude unmanaged`.{install} "
        "For a source that is no file, see docs/reference/rare-cases.md#a-backup-from-an-older-etcd"
    )
