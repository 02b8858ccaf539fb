"""Separates the options of the command `etcd-asg-agent etcdctl` from the arguments that it passes on to etcdctl."""

from collections.abc import Sequence

OWN_OPTIONS = ("--cluster", "--profile", "--region", "--config", "--set", "--member")
"""The options of the command that take a value. etcdctl does not get them."""

ENDPOINT_VERBS = ("health", "status", "hashkv")
"""The words that may follow etcdctl's `endpoint`."""


def divided(words: Sequence[str]) -> tuple[list[str], list[str]]:
    """Return the command's own arguments, and etcdctl's. From `--` on, all are etcdctl's."""
    own: list[str] = []
    passed: list[str] = []
    rest = list(words)
    while rest and rest[0] != "--":
        word = rest.pop(0)
        if _is_etcdctls_cluster(word, passed, rest):
            passed.append(word)
        elif word in OWN_OPTIONS:  # its value is the next word
            own += [word, *rest[:1]]
            del rest[:1]
        # Our options as `--option=value`, our `--json`, and a `--help` that precedes all of etcdctl's arguments.
        elif word.partition("=")[0] in (*OWN_OPTIONS, "--json") or (word in ("-h", "--help") and not passed):
            own.append(word)
        else:
            passed.append(word)

    # After a verb, `--` is etcdctl's own, as in `put -- key -1`. Before any, it only separates the two commands.
    if passed:
        return own, [*passed, *rest]
    return own, rest[1:]


def _is_etcdctls_cluster(word: str, before: Sequence[str], after: Sequence[str]) -> bool:
    """Return whether this word is etcdctl's switch `--cluster`, and not the command's `--cluster NAME`.

    `before` has etcdctl's arguments so far, and `after` all the words that follow this one.
    """
    if word != "--cluster":
        return word in ("--cluster=true", "--cluster=false")
    if not after or after[0].startswith("-"):
        return True  # no name follows
    # In `endpoint --cluster status`, the next word is etcdctl's verb, not a cluster's name.
    return before[-1:] == ["endpoint"] and after[0] in ENDPOINT_VERBS
