"""Chooses and judges the etcd that an image gets, before the build. The facts are those of packer/install-etcd.

An image never gets another line than the folder's last one, unless the user names it.
"""

import re
import shlex
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase

from deploy.image_options import Options
from deploy.programs import ROOT, Failed, without_secrets

VARIABLE = "etcd"
EARLIER_LINE = "3.6"
"""The line of a folder whose record names no version. Up to 0.7.0, the default was 3.6.17, and was not recorded."""

OPTIONS = ("--etcd", "--sha256", "--etcd-mirror", "--etcd-from")
"""The last one is only in the records of 0.7.0."""
VERSION = re.compile(r"v?\d+\.\d+(\.\d+)?", re.ASCII)

NOT_UNDERSTOOD = """\
Nothing was built. The variable etcd {why}.
Write --var etcd='--etcd X.Y', or for an official release --var etcd='--etcd X.Y.Z --sha256 SUM [--etcd-mirror URL]'."""
LINE_UNKNOWN = """\
Nothing was built. This folder may have a cluster, but its line of etcd is unknown. Another line would upgrade that \
cluster, or could not join it.
Put --etcd X.Y into --var etcd='…', as `etcd-asg-agent members` shows it. For a new cluster, pass \
--var etcd='--etcd {default}'."""
NO_ETCD_FROM = """\
Nothing was built. --etcd-from is no longer an option: an image has this project's build of etcd, or with --sha256 an \
official release.
Pass --var etcd='--etcd X.Y', with the line that `etcd-asg-agent members` shows."""
NEEDS_A_CHECKSUM = """\
Nothing was built. {what} needs the checksum of an official archive. This project builds only {built}.
For its build, pass --var etcd='--etcd {line}'. For the official archive, add --sha256 SUM inside the quotes."""
NEEDS_A_RELEASE = """\
Nothing was built. {why}.
Name the release inside the quotes of --var etcd='…', as --etcd X.Y.Z --sha256 SUM."""
UNTESTED = """\
Nothing was built. etcd {version} is newer than this agent supports: it would form no cluster, and join none of an \
older line. Upgrade the agent first, to a release that supports this etcd.
For a cluster that runs that line already, build with Packer itself: docs/tasks/image.md."""
STILL_UNTESTED = (
    "Warning: etcd {version} is newer than this agent supports, so restarts, replacements and recoveries are untested. "
    "Upgrade the agent to a release that supports this etcd."
)
KNOWN_BUGS = """\
Warning: etcd {version} has known bugs that {built} fixes: docs/tasks/upgrade.md#known-bugs-of-etcd.
To install that release, and later patches as this project gets them, pass --var etcd='--etcd {line}'."""


@dataclass(frozen=True)
class Etcd:
    """What Packer's variable `etcd` asks for. The last of several options counts, as in packer/image/provision."""

    arguments: str

    @classmethod
    def of(cls, options: Options) -> Etcd:
        return cls(options.variables.get(VARIABLE) or "")

    @property
    def values(self) -> dict[str, str]:
        """Each option with its value. Raises Failed for any other word, which only the build instance would refuse."""
        try:
            words = shlex.split(self.arguments)
        except ValueError:
            raise Failed(NOT_UNDERSTOOD.format(why="has a quote that is not closed")) from None
        if words and VERSION.fullmatch(words[0]) and not any(re.match(r"--etcd(=|$)", word) for word in words):
            words.insert(0, "--etcd")

        values = {}
        while words:
            name, has_value, value = words.pop(0).partition("=")
            if name not in OPTIONS:
                raise Failed(NOT_UNDERSTOOD.format(why=f"has `{without_secrets(name)}`, which is none of its options"))
            if not has_value and words:
                value = words.pop(0)
            if not value or value.startswith("--"):
                raise Failed(NOT_UNDERSTOOD.format(why=f"has no value for {name}"))
            values[name] = value.lower() if name == "--sha256" else value
        return values

    def option(self, name: str) -> str:
        return self.values.get(f"--{name}", "")

    @property
    def named(self) -> str:
        """A line such as 3.7, a release such as 3.7.5, or ""."""
        return self.option("etcd").removeprefix("v")

    @property
    def line(self) -> str:
        return _line_of(self.named)

    @property
    def line_to_build(self) -> str | None:
        """None if the image gets an official release instead."""
        return None if self.option("sha256") else self.line


def default_line() -> str:
    """Return the line of a new cluster."""
    return _line_of(_of_installer("PINNED"))


def with_its_line(options: Options, former: Options | None, *, may_have_a_cluster: bool) -> Options:
    """Return options that name an etcd, so that their record does too. Raise Failed if only the user knows the line.

    `former` are the options of the folder's last image.
    """
    etcd = Etcd.of(options)
    if etcd.option("etcd-from"):
        raise Failed(NO_ETCD_FROM)
    values = etcd.values
    if "--etcd" not in values:
        is_new = former is None and not may_have_a_cluster
        line = default_line() if is_new else _former_line(former)
        if line is None:
            raise Failed(LINE_UNKNOWN.format(default=default_line()))
        values = {"--etcd": line} | values

    # A shell on the build instance reads these words, and would end the command at the & of a mirror's URL.
    arguments = shlex.join(word for pair in values.items() for word in pair)
    return replace(options, variables={**options.variables, VARIABLE: arguments})


def check(etcd: Etcd, former: Options | None) -> str:
    """Return a warning about the image's etcd, or "". Raise Failed if it cannot be installed, or is too new."""
    if not VERSION.fullmatch(etcd.named):
        raise Failed(f"Nothing was built. Write --etcd as X.Y or X.Y.Z, such as --var etcd='--etcd {default_line()}'.")

    # A cluster that runs such a line needs new images too. Its last image shows that it does.
    builds = {_line_of(release): release for release in _of_installer("BUILT").split()}
    is_untested = _number(etcd.line) > max(map(_number, builds))
    if is_untested and _former_line(former) != etcd.line:
        raise Failed(UNTESTED.format(version=etcd.named))

    _require_a_source(etcd, builds)

    if is_untested:
        return STILL_UNTESTED.format(version=etcd.named)
    built = builds.get(etcd.line)
    if built is None or etcd.named == etcd.line or _number(etcd.named) >= _number(built):
        return ""
    return KNOWN_BUGS.format(version=etcd.named, built=built, line=etcd.line)


def _require_a_source(etcd: Etcd, builds: dict[str, str]) -> None:
    """Raise Failed for what the build instance would refuse only after minutes. A named release is never exchanged."""
    checksum = etcd.option("sha256")
    if not re.fullmatch(r"|published|[0-9a-f]{64}", checksum):
        raise Failed(NOT_UNDERSTOOD.format(why="has a --sha256 that is neither 64 hexadecimal digits nor `published`"))
    if not re.fullmatch(r"|(https?|file)://\S+", etcd.option("etcd-mirror")):
        raise Failed(NOT_UNDERSTOOD.format(why="has an --etcd-mirror that is no URL, such as https://mirror.example"))
    for releases, bug in re.findall(r'^  (\S+)\) die "etcd \$version (.*): refused', _installer(), re.MULTILINE):
        if fnmatchcase(etcd.named, releases):
            raise Failed(f"Nothing was built. etcd {etcd.named} {bug}. Pass --var etcd='--etcd {etcd.line}'.")

    names_a_line = etcd.named == etcd.line
    if etcd.line not in builds and (names_a_line or not checksum):
        raise Failed(NEEDS_A_RELEASE.format(why=f"This project builds no etcd {etcd.line}"))
    if names_a_line and checksum not in ("", "published"):
        raise Failed(NEEDS_A_RELEASE.format(why="A checksum belongs to one release, and not to a line"))
    if checksum:
        return

    facts = {"built": ", ".join(builds.values()), "line": etcd.line}
    if etcd.option("etcd-mirror"):
        raise Failed(NEEDS_A_CHECKSUM.format(what="--etcd-mirror", **facts))
    if not names_a_line and etcd.named != builds[etcd.line]:
        raise Failed(NEEDS_A_CHECKSUM.format(what=f"etcd {etcd.named}", **facts))


def _former_line(former: Options | None) -> str | None:
    """Return the line of the folder's last image, or None if it is unknown."""
    if former is None or former.variables.get(VARIABLE, "") is None:  # a value with a secret is not kept
        return None
    etcd = Etcd.of(former)
    try:
        if etcd.named:
            return etcd.line
    except Failed:  # earlier releases recorded any words, and naming the line must get past them
        return None
    return None if etcd.option("etcd-from") == "package" else EARLIER_LINE


def _installer() -> str:
    return (ROOT / "packer/install-etcd").read_text(encoding="utf-8")


def _of_installer(name: str) -> str:
    """Return the value of a constant of install-etcd."""
    (value,) = re.findall(rf"^{name}='?([0-9. ]+)'?$", _installer(), re.MULTILINE)
    return str(value)


def _line_of(version: str) -> str:
    return ".".join(version.split(".")[:2])


def _number(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.split(".")))
