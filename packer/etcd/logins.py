"""Finds the login for a module proxy by the methods of GOAUTH, as `go help goauth` describes them.

Go cannot do that for its own download. No error quotes what a file or a command has given, because that is the secret.
"""

import base64
import os
import re
import shlex
import subprocess
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from itertools import batched
from pathlib import Path
from urllib.parse import urlsplit

COMMAND_TIMEOUT_S = 120

type Headers = Mapping[str, str]


class NoLogin(Exception):
    """A method has failed. The message says why."""


@dataclass(frozen=True)
class Login:
    user: str = field(repr=False)
    password: str = field(repr=False)

    @property
    def headers(self) -> Headers:
        return {"Authorization": "Basic " + base64.b64encode(f"{self.user}:{self.password}".encode()).decode()}


def methods_in(goauth: str) -> list[list[str]]:
    """Return the words of each method."""
    try:
        methods = [shlex.split(method) for method in (goauth or "netrc").split(";")]
    except ValueError:
        raise NoLogin("GOAUTH has a quote that is not closed") from None
    if not all(methods) or (["off"] in methods and len(methods) > 1):
        raise NoLogin("GOAUTH has an empty method, or `off` beside another")
    return methods


def headers_by(method: list[str], url: str, refusal: str | None) -> Headers:
    """Return the headers that a method has for a URL, if any. `refusal` is the proxy's answer to a first request."""
    match method:
        case ["off"]:
            return {}
        case ["netrc"]:
            login = in_netrc(url)
            return login.headers if login else {}
        case ["git", folder]:
            return _of_git(folder, url).headers if refusal else {}
        case _:
            printed = _output([*method, url], refusal) if refusal else _output(method, "")
            return _for(url, _credential_sets(printed, method[0])) or {}


def in_netrc(url: str) -> Login | None:
    """Return a URL's login. Python's own reader would differ from Go's: it unquotes, and sends `default` anywhere."""
    file = Path(os.environ.get("NETRC") or Path.home() / ".netrc")
    try:
        text = file.read_text(encoding="utf-8-sig")
    except FileNotFoundError:
        return None
    except UnicodeDecodeError:
        raise NoLogin(f"{file} is not UTF-8 text") from None
    except OSError as error:
        raise NoLogin(f"{file} cannot be read ({error.strerror})") from None

    entries: list[dict[str, str]] = [{}]
    for line in text.splitlines():
        for pair in batched(line.split(), 2, strict=False):
            if pair[0].startswith("#"):
                break
            if pair[0] in ("machine", "default"):
                entries.append({})
            entries[-1].setdefault(pair[0], pair[-1])
    complete = [entry for entry in entries if {"machine", "login", "password"} <= entry.keys()]
    return _for(url, ((entry["machine"], Login(entry["login"], entry["password"])) for entry in complete))


def _for[T](url: str, by_prefix: Iterable[tuple[str, T]]) -> T | None:
    """Return the first value with the longest prefix of the URL. As for curl, a host alone stands for all its ports."""
    parts = urlsplit(url)
    found = []
    for given, value in by_prefix:
        prefix = re.sub(r"^https?://", "", given).rstrip("/")
        if f"{parts.netloc}{parts.path}/".startswith(f"{prefix}/") or prefix == parts.hostname:
            found.append((len(prefix), value))
    return max(found, key=lambda pair: pair[0])[1] if found else None


def _of_git(folder: str, url: str) -> Login:
    printed = _output(["git", "-C", folder, "credential", "fill"], f"url={url}\n")
    fields = dict(re.findall(r"^(\w+)=(.*)$", printed, re.MULTILINE))
    return Login(fields.get("username", ""), fields.get("password", ""))


def _credential_sets(printed: str, program: str) -> list[tuple[str, Headers]]:
    """Return each URL with its headers. A set is: URLs, an empty line, headers, an empty line."""
    one_set = re.compile(r"((?:https?://\S+\n)+)\n((?:[\w-]+: [ -~]*\n)*)\n", re.ASCII)
    if one_set.sub("", printed):
        raise NoLogin(f"GOAUTH's command {program} does not print what `go help goauth` describes")
    return [
        (url, dict(re.findall(r"(.+?): (.*)", headers)))
        for urls, headers in one_set.findall(printed)
        for url in urls.split()
    ]


def _output(command: list[str], given: str) -> str:
    environment = {"GIT_TERMINAL_PROMPT": "0"} | dict(os.environ)  # as in Go: git must not wait for a password
    try:
        done = subprocess.run(
            command,
            input=given,
            env=environment,
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=COMMAND_TIMEOUT_S,
            check=False,
        )
    except subprocess.TimeoutExpired:
        raise NoLogin(f"GOAUTH's command {command[0]} has not ended after {COMMAND_TIMEOUT_S} s") from None
    except OSError as error:
        raise NoLogin(f"GOAUTH's command {command[0]} cannot be run ({error.strerror})") from None
    if done.returncode != 0:
        raise NoLogin(f"GOAUTH's command {command[0]} has ended with exit code {done.returncode}")
    return done.stdout
