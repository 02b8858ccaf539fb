"""Reads a command line of etcdctl, and adds the endpoints and credentials that it lacks.

The agent runs etcdctl for a user, and whatever the user has given takes precedence. A user can give each flag in two
ways: as an argument (`--user`), or as an environment variable (`ETCDCTL_USER`). Flags are named without dashes here.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import islice, pairwise

PREFIX = "ETCDCTL_"

# The flags that choose the endpoints, that log in without a certificate, and that identify the user in any way.
NAMES_ENDPOINTS = ("endpoints", "discovery-srv")
NAMES_A_LOGIN = ("user", "password", "auth-jwt-token")
NAMES_A_USER = (*NAMES_A_LOGIN, "cert", "key")

REPLACED_BY = {"endpoints": NAMES_ENDPOINTS, "cert": ("cert", "key"), "key": ("cert", "key")}
"""For a flag that the agent would add: the user's flags that make it unnecessary.

For example, a user who gives `--key` gets no `--cert` either. A flag that is not listed is replaced only by itself.
"""

SWITCHES = ("--debug", "--hex", "--help", "-h", "--insecure-")
"""The beginnings of the flags that may precede the verb, and take no value."""


def variable_of(flag: str) -> str:
    """Return the name of the environment variable that etcdctl reads in place of this flag."""
    return PREFIX + flag.upper().replace("-", "_")


@dataclass(frozen=True, slots=True)
class EtcdctlLine:
    """The arguments that a user has typed, and the environment in which etcdctl will run."""

    words: tuple[str, ...]
    environment: Mapping[str, str] = frozendict()

    @property
    def _before_operands(self) -> tuple[str, ...]:
        """The words before `--`, after which no word is a flag."""
        return self.words[: self.words.index("--")] if "--" in self.words else self.words

    @property
    def _positional(self) -> Iterator[str]:
        """The words before `--` that are neither a flag nor its value. After the verb's own flags, it may skip one."""
        words = iter(self._before_operands)
        for word in words:
            if not word.startswith("-"):
                yield word
                continue
            # A flag has its value in the same word, as in `--write-out=json` or `-wjson`, or else in the next word.
            has_value = "=" in word or (not word.startswith("--") and len(word) > len("-w"))
            if not has_value and not word.startswith(SWITCHES):
                next(words, None)

    @property
    def verb(self) -> str:
        """The first word that is neither a flag nor its value, or ""."""
        return next(self._positional, "")

    @property
    def second_verb(self) -> str:
        """The next such word, as `save` in `snapshot save`, or ""."""
        return next(islice(self._positional, 1, None), "")

    def runs(self, *verbs: str) -> bool:
        """Return whether it runs one of these verbs. etcdctl accepts a shortened verb, such as `snap`."""
        return bool(self.verb) and any(verb.startswith(self.verb) for verb in verbs)

    def has_flag(self, *flags: str) -> bool:
        """Return whether one of these flags is among the arguments, in its long or short form. See also `gives`."""
        short = {"-d": "--discovery-srv", "-w": "--write-out", "-h": "--help"}
        named = {short.get(word[:2], word.partition("=")[0]) for word in self._before_operands}
        return any(f"--{flag}" in named for flag in flags)

    def gives(self, *flags: str) -> bool:
        """Return whether the user has set one of these flags, as an argument or by its environment variable."""
        return self.has_flag(*flags) or any(variable_of(flag) in self.environment for flag in flags)

    def values(self, flag: str) -> list[str]:
        """Return the value of each `--flag=value` or `--flag value`. Short forms and variables are not read."""
        words = self._before_operands
        given = []
        for word, following in pairwise((*words, "")):
            name, equals, value = word.partition("=")
            if name == f"--{flag}":
                given.append(value if equals else following)
        return given

    def value(self, flag: str) -> str:
        """Return the value that etcdctl takes: that of the flag's last use, or else its variable's, or ""."""
        from_flags = self.values(flag)
        return from_flags[-1] if from_flags else self.environment.get(variable_of(flag), "")

    def lacking(self, flags: Mapping[str, object]) -> dict[str, str]:
        """Return those of the agent's `flags` that nothing of the user's replaces, each with its value as text."""
        return {name: str(flags[name]) for name in flags if not self.gives(*REPLACED_BY.get(name, (name,)))}

    def command(self, program: str, flags: Mapping[str, object]) -> list[str]:
        """Return the user's command, with those of `flags` added that it lacks.

        A flag whose variable is set is not added either, because etcdctl refuses a flag together with its variable.
        """
        return [program, *(f"--{name}={value}" for name, value in self.lacking(flags).items()), *self.words]

    def logged_in(self, user: str, password: str) -> dict[str, str]:
        """Return the environment with this login. Unlike the arguments, the environment is hidden from other users."""
        return {**self.environment, variable_of("user"): user, variable_of("password"): password}
