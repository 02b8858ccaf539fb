"""Reads values from a TOML file, the environment and flags, and collects every problem on the way.

`load` returns valid settings or raises `SettingsError` with all problems. It raises nothing else.

A *key* is a setting's dotted name, such as `tls.mode`, and its *declaration* has its kind and default. A *problem*
makes the load fail, whereas a *doubt* is only a warning. A cluster's *place* is its name, bucket, prefix and the
bucket's owner.
"""

import reprlib
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any
lazy import difflib  # valid settings need no suggestion

from agent.model.lookalikes import lookalikes
from agent.model.settings.named_cluster import NamedCluster, TaggedCluster
from agent.settings import doubts, pasted, published
from agent.settings import toml as settings_toml
from agent.settings.declaration import ENVIRONMENT_PREFIX, Declaration, Layer
from agent.settings.kinds import InvalidValue
from agent.settings.problems import Doubt, Problem, SettingsError
from agent.settings.schema import DECLARED, OWN_ACCOUNT, SECTIONS, Settings
from agent.settings.table import InvalidEntries
from agent.settings.validation import conflicts

DEFAULT_PATH = Path("/etc/etcd-asg-agent/config.toml")
OPTIONAL = ".optional.toml"
"""The ending of a second file beside the settings file, such as config.optional.toml.

A release refuses to start with a setting that it does not know. In this file, an unknown setting is only a warning. So
a new setting can go here while the operator may still go back to the release before it.
"""


class PartlyValid(SettingsError):
    """The problems of a load, with the valid rest of the settings.

    `rest` has defaults in place of the invalid values. It serves only to find more problems, as `config check` does.
    """

    def __init__(self, problems: tuple[Problem, ...], rest: Settings) -> None:
        super().__init__(problems)
        self.rest = rest


def load(
    path: Path | None,
    env: Mapping[str, str] = frozendict(),
    flags: Mapping[str, str] = frozendict(),
    named: NamedCluster | None = None,
) -> Settings:
    """Return the settings from all sources. Raise SettingsError with all problems.

    A later source overrides an earlier one: what the `named` cluster has published, the `OPTIONAL` file, the file at
    `path`, the environment, and `flags` (dotted key to text). The optional file may be missing, and so may the file at
    the default path.
    """
    # 1. Read each source into the loader, and then let it add a problem for each required setting that is missing.
    loader = Loader(DECLARED)
    if named is not None:
        loader.publication(named)
    loader.own(path, env, flags)
    loader.missing()
    if named is not None and loader.values.get("storage.owner") == OWN_ACCOUNT:
        loader.values["storage.owner"] = named.tagged.bucket_owner  # the search for the cluster has found that account

    # 2. Build the settings even if there are problems, so that their conflicts are reported in the same run.
    sections: dict[str, Any] = {name: section(**loader.section(name)) for name, section in SECTIONS.items()}
    origins, given = frozendict(loader.origins()), frozendict(loader.layers)
    settings = Settings(**sections, origins=origins, given=given, doubts=loader.doubts(), named=named)

    if named is not None:
        # Paths are not published, so `tls.mode = "files"` would conflict with a missing `tls.cert`. But only some
        # commands need such files on this machine. Mark the keys that were not given, so that no conflict is reported.
        loader.failed_keys |= published.OF_THE_MACHINE - loader.values.keys()
        # Values given on this machine override the named cluster's, but must not point the command at another cluster.
        loader.problems += _other_place(settings, load_place(named.tagged))

    problems = [
        *loader.problems,
        *(conflict for conflict in conflicts(settings) if conflict.key not in loader.failed_keys),
    ]
    if problems:
        raise PartlyValid(tuple(dict.fromkeys(problems)), settings)

    return settings


def optional_file(beside: Path) -> Path:
    """Return the path of the optional file for this settings file."""
    return beside.parent / f"{beside.stem}{OPTIONAL}"


def own_bucket_owner(path: Path | None, env: Mapping[str, str], flags: Mapping[str, str]) -> str | None:
    """Return the `storage.owner` that is given on this machine, or None for "auto". Raise SettingsError if invalid.

    `--cluster` needs it before the full load, to check who owns the bucket from which it reads the published settings.
    Problems with other keys are left for that load to report.
    """
    loader = Loader(DECLARED)
    loader.own(path, env, flags)
    if problems := tuple(problem for problem in loader.problems if problem.key == "storage.owner"):
        raise SettingsError(problems)
    owner = str(loader.values.get("storage.owner", OWN_ACCOUNT))
    return None if owner == OWN_ACCOUNT else owner


def load_place(tagged: TaggedCluster) -> Settings:
    """Return settings that have only the cluster's place: its name, bucket, prefix and the bucket's owner.

    All other settings have their defaults. That is enough to open the bucket and read the published settings.
    Raise SettingsError if a part of the place is invalid.
    """
    try:
        return load(None, flags=_place_of(tagged))
    except SettingsError as error:
        # The values went in as flags, but the operator has typed no such flags. Name the cluster as their source.
        raise SettingsError(
            tuple(replace(problem, source=_printable(tagged.url)) for problem in error.problems)
        ) from None


def _place_of(tagged: TaggedCluster) -> dict[str, str]:
    """Return the text for each key of `published.PLACE`."""
    # `owner.bucket` is the groups' tag, BUCKET/PREFIX. `bucket_owner` is an AWS account.
    bucket, _, prefix = tagged.owner.bucket.partition("/")
    return dict(zip(published.PLACE, (tagged.name, bucket, prefix, tagged.bucket_owner), strict=True))


def _other_place(settings: Settings, place: Settings) -> list[Problem]:
    """Return a problem if the operator's own values point to another cluster than the named one."""
    differing = (key for key in published.PLACE if settings.value(key) != place.value(key))
    return [
        Problem(key, settings.origins[key], settings.toml(key), f"{place.toml(key)}, as in the cluster that was named")
        for key in differing
    ]


@dataclass(slots=True)
class Loader:
    """The state of one load: the last valid value of each key, and all problems so far.

    Call the methods that read a source in the order of precedence. They raise nothing, and collect their problems.
    """

    declared: Mapping[str, Declaration]
    values: dict[str, object] = field(default_factory=dict)
    sources: dict[str, str] = field(default_factory=dict)
    """Where each value came from, as messages name it."""
    layers: dict[str, Layer] = field(default_factory=dict)
    problems: list[Problem] = field(default_factory=list)
    ignored: list[Doubt] = field(default_factory=list)
    """The files, variables and keys that were found, but have no effect."""
    misread: dict[str, Doubt | None] = field(default_factory=dict)
    """By key, the doubt about its last value. A later source's good value overwrites the doubt with None."""
    failed_keys: set[str] = field(default_factory=set)
    """The keys for which no further problem is reported, mostly because they have one already."""
    unreadable: bool = False
    """Whether the file could not be read. Required keys may be in it, so they are not reported as missing."""

    # ---- the results
    def section(self, section: str) -> dict[str, object]:
        """Return the values of a section by name, with defaults for those that were not given.

        The `default` of a required setting is its example value. So a missing one does not keep the other settings from
        being checked against each other. The load fails in that case, and no agent runs with the example.
        """
        in_section = (declaration for declaration in self.declared.values() if declaration.section == section)
        return {declaration.name: self.values.get(declaration.key, declaration.default) for declaration in in_section}

    def origins(self) -> dict[str, str]:
        return {key: self.sources.get(key, "default") for key in self.declared}

    def doubts(self) -> tuple[Doubt, ...]:
        return (*self.ignored, *filter(None, self.misread.values()))

    # ---- reading the sources
    def publication(self, named: NamedCluster) -> None:
        """Read the named cluster's place and published values.

        A value that this version cannot read is skipped without a problem, because the command may not need it.
        `published.lacking` reports those that it does need.
        """
        for key, text in _place_of(named.tagged).items():
            self._store(self.declared[key], Layer.NAMED_CLUSTER, "--cluster", text)

        # Any instance can write the publication, so take only the keys that may be published.
        for key, raw in named.publication.values.items():
            if published.is_published(key, raw):
                with suppress(InvalidValue):
                    self.values[key] = self.declared[key].kind.read(raw)
                    self.sources[key] = f"published by {named.publication.instance}"
                    self.layers[key] = Layer.NAMED_CLUSTER

    def own(self, path: Path | None, env: Mapping[str, str], flags: Mapping[str, str]) -> None:
        """Read what is given on this machine: the two files, the environment and the flags."""
        if path is not None:
            self._read_optional_file(path)
            self.file(path)
        self.environment(env)
        self.flags(flags)

    def _read_optional_file(self, beside: Path) -> None:
        """Read the optional file, if it exists and belongs to root or to the settings file's owner."""
        # The operator has not named this file, and in a shared folder any user could have put it there.
        path = optional_file(beside)
        owners = {0}  # root
        try:
            owner = path.lstat().st_uid  # of a link itself: another user's link to a file of root's must not pass
        except OSError, ValueError:
            return

        with suppress(OSError):
            owners.add(beside.stat().st_uid)
        if owner in owners:
            self.file(path, is_optional=True)
        else:
            found = f"{_printable(str(path))} is ignored"
            why = "neither root nor the settings file's owner owns it"
            self.ignored.append(Doubt("", found, why, "if you trust it, change its owner"))

    def file(self, path: Path, *, is_optional: bool = False) -> None:
        """Read the values of a TOML file, or record why it is unreadable. Only the default file may be absent.

        With `is_optional`, an unknown setting is only a doubt, because it may belong to a later release.
        """
        source = _printable(str(path))
        try:
            tables = settings_toml.read(path)
        except FileNotFoundError:
            if path != DEFAULT_PATH:
                self._unreadable(source, "no such file", "a TOML file that can be read")
            return
        except OSError as error:
            self._unreadable(source, error.strerror or type(error).__name__, "a TOML file that can be read")
            return
        except UnicodeError:
            self._unreadable(source, "another encoding than UTF-8", "a TOML file: save it as UTF-8")
            return
        except ValueError as error:  # TOMLDecodeError, OverLimit, a path with a NUL, a number with too many digits
            # A syntax error names its line and column. It quotes no value, which might be a secret.
            expected = "; ".join(filter(None, ("valid TOML", settings_toml.remedy(error))))
            self._unreadable(source, _printable(f"{error}"), expected)
            return

        for section, content in tables.items():
            if is_optional and isinstance(content, dict):
                self._read_optional_section(source, section, content)
            else:
                self._read_section(source, section, content)

    def _read_optional_section(self, source: str, section: str, content: Mapping[str, object]) -> None:
        """Read one section of the optional file. An unknown key is only a doubt there."""
        for name, raw in content.items():
            key = f"{section}.{name}"
            if declared := self.declared.get(key):
                self._store(declared, Layer.FILE, source, raw)
            else:
                found = f"{_printable(key)} ({source}) is ignored"
                self.ignored.append(Doubt("", found, "this release has no such setting", "correct it, or upgrade"))

    def _unreadable(self, source: str, got: str, expected: str) -> None:
        self.unreadable = True
        self.problems.append(Problem("", source, got, expected))

    def _read_section(self, source: str, section: str, content: object) -> None:
        """Read one section of the settings file. An unknown section or key is a problem."""
        sections = dict.fromkeys(declaration.section for declaration in self.declared.values())
        if section not in sections:
            self._unknown(section, source, _suggestion(section, sections))
        elif not isinstance(content, dict):
            self.problems.append(Problem(section, source, _short_repr(content), f"a table: [{section}]"))
            self.failed_keys |= {key for key in self.declared if key.startswith(f"{section}.")}
        else:
            for name, raw in content.items():
                key = f"{section}.{name}"
                if declared := self.declared.get(key):
                    self._store(declared, Layer.FILE, source, raw)
                else:
                    self._unknown(key, source, _suggestion(key, self.declared))

    def environment(self, env: Mapping[str, str]) -> None:
        """Read the variables that begin with `ENVIRONMENT_PREFIX`, and note the misspelt ones that are ignored."""
        self.ignored += doubts.ignored_variables(env, self.declared)
        variables = {declaration.variable: declaration for declaration in self.declared.values()}
        for variable, text in sorted(env.items()):
            if not variable.startswith(ENVIRONMENT_PREFIX):
                continue
            declared = variables.get(variable)
            if declared:
                self._store(declared, Layer.ENVIRONMENT, f"environment {variable}", text)
            else:
                self._unknown(variable, "environment", _suggestion(variable, variables))

    def flags(self, flags: Mapping[str, str]) -> None:
        """Read the values of `--set`."""
        for key, text in flags.items():
            declared = self.declared.get(key)
            if declared:
                self._store(declared, Layer.FLAG, "flag", text)
            else:
                self._unknown(key, "flag", _suggestion(key, self.declared))

    # ---- noting values and problems

    def missing(self) -> None:
        """Add a problem for each required setting that no source has given. Call this after all sources are read."""
        for key, declared in self.declared.items():
            if declared.required and key not in self.values and key not in self.failed_keys and not self.unreadable:
                causes = (f"{doubt.found}: {doubt.fix}" for doubt in self.ignored if doubt.key == key)
                expected = "; ".join((declared.kind.expected, *causes))
                self.problems.append(Problem(key, "required", "nothing", expected, is_missing=True))

    def _store(self, declared: Declaration, layer: Layer, source: str, raw: Any) -> None:
        """Parse `raw`, which is a TOML value of a file, or else a text. Keep the value, or add its problems."""
        read = declared.kind.read if layer is Layer.FILE else declared.kind.read_text
        try:
            self.values[declared.key] = read(raw)
            self.sources[declared.key], self.layers[declared.key] = source, layer
            self.misread[declared.key] = doubts.of_value(declared, source, raw, self.values[declared.key])
        except InvalidEntries as error:
            # Keep a table's valid entries, so that `config check` can go on to test them.
            self.values[declared.key] = error.valid
            self.sources[declared.key], self.layers[declared.key] = source, layer
            self.problems += (Problem(declared.key, source, _short_repr(got), str(why)) for got, why in error.invalid)
            self.failed_keys.add(declared.key)
        except InvalidValue as error:
            # Text that was pasted from a web page may have typographic quotes or spaces, which look right.
            retype = lookalikes(raw) if isinstance(raw, str) else ""
            expected = "; ".join(filter(None, (str(error), retype)))
            # etcdctl takes a user as NAME:PASSWORD, and operators type that from habit.
            has_password = declared.key == "auth.user" and ":" in str(raw)
            got = "a name with a password" if has_password else _short_repr(raw)
            self.problems.append(Problem(declared.key, source, got, expected))
            self.failed_keys.add(declared.key)

    def _unknown(self, key: str, source: str, expected: str) -> None:
        """Add the problem of an unknown section, key or variable. `expected` is the hint from `_suggestion`."""
        # The value is not shown, because it may be a secret, as with `auth.password` for `auth.password_file`.
        self.problems.append(Problem(_printable(key), source, "an unknown name", expected))

        # A misspelled key is one problem: do not also report the intended key as missing. A wrong guess here hides a
        # problem, so it needs a closer match (0.85, where 1 means equal) than the mere hint of `_suggestion` (0.75).
        dotted = key.removeprefix(ENVIRONMENT_PREFIX).replace("__", ".").lower()
        intended = difflib.get_close_matches(dotted, self.declared, n=1, cutoff=0.85)
        self.failed_keys.update(intended)


def _suggestion(key: str, known: Mapping[str, object]) -> str:
    """Return the `expected` text for an unknown key: the most similar known key, or the keys of its section."""
    close = difflib.get_close_matches(key, known, n=1, cutoff=0.75)
    if not close:  # the right name in the wrong section
        close = [other for other in known if "." in key and other.endswith("." + key.rpartition(".")[2])]
    if close:
        return f"a known setting: did you mean {close[0]}?"
    if place := pasted.misplaced_flag(key):
        return f"a known setting: {place}"

    section = key.partition(".")[0] + "."
    siblings = [each.rpartition(".")[2] for each in known if "." in key and each.startswith(section)]
    choices = siblings or list(known)
    return f"a known setting: one of {', '.join(choices)}" if len(choices) < 20 else "a known setting"


class _ShortRepr(reprlib.Repr):
    """Shortens a value for a message. Python refuses to write an integer of thousands of digits."""

    def repr_int(self, x: int, level: int) -> str:
        return super().repr_int(x, level) if abs(x) < 10**40 else "a huge number"


_SHORT_REPR = _ShortRepr()
_SHORT_REPR.maxstring = _SHORT_REPR.maxother = 80


def _short_repr(raw: object) -> str:
    return _SHORT_REPR.repr(raw)


def _printable(text: str) -> str:
    """Return the text, shortened and escaped so that it fits into one line of a message."""
    text = text if len(text) <= 200 else text[:200] + "…"
    return text if text.isprintable() else ascii(text)
