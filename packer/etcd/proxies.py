"""This machine's module proxies: downloads Go from them by Go's own rules, and passes them on to Go.

A message names a proxy only by its host. Its login, its path and its query may each hold a token.
"""

import os
import re
import shutil
import subprocess
import urllib.request
from contextlib import suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from http.client import HTTPException
from pathlib import Path
from typing import Any, override
from urllib.error import HTTPError, URLError
from urllib.parse import SplitResult, quote, unquote, urlsplit

from packer.etcd import logins
from packer.etcd.logins import Headers, Login, NoLogin

GO_DOWNLOADS = "https://go.dev/dl/mod"
"""Where Go's makers publish its releases as modules. For Go itself, `direct` means this place."""
LOOPBACK = re.compile(r"localhost|127(\.\d+){3}|::1")
TIMEOUT_S = 60

ADVICE = (
    "If this machine has no direct way to the internet, set https_proxy, or set GOPROXY to your own proxy. "
    "docs/tasks/image.md#behind-a-firewall lists the hosts, and the ways to log in."
)
NO_URL = (
    "Entry {number} of GOPROXY is not `direct`, `off` or a URL such as https://USER:TOKEN@HOST/PATH. "
    "In a login, write / as %2F, ? as %3F, # as %23, a comma as %2C and | as %7C. In a path, write @ as %40."
)


class Failed(Exception):
    """The settings are wrong, or no proxy has the file. The message says why, and what to do."""


class _NotServed(Exception):
    def __init__(self, why: str, *, is_absent: bool = False) -> None:
        super().__init__(why)
        self.is_absent = is_absent


@dataclass(frozen=True)
class Proxy:
    url: SplitResult = field(repr=False)
    """Without the login."""
    login: Login | None
    separator: str
    """After `|` the next proxy is tried on any error, and after `,` only if this one lacks the file."""

    @property
    def may_get_a_login(self) -> bool:
        return self.url.scheme == "https" or bool(LOOPBACK.fullmatch(self.url.hostname or ""))


class Proxies:
    """The settings GOPROXY and GOAUTH. Raises Failed for one that Go would refuse, and quote with its login."""

    def __init__(self, goproxy: str, goauth: str) -> None:
        self._goauth = goauth
        try:
            self._methods = logins.methods_in(goauth)
        except NoLogin as error:
            raise Failed(f"{error}. Correct it: see `go help goauth`.") from None

        # The list ends at a keyword. Without GOPROXY, Go has a default for the modules.
        self._proxies: list[Proxy] = []
        self._keyword = ""
        entries = [(entry.strip(), end) for entry, end in re.findall(r"([^,|]+)([,|]?)", goproxy) if entry.strip()]
        for number, (entry, separator) in enumerate(entries, 1):
            if entry in ("direct", "off"):
                self._keyword = entry
                break
            self._proxies.append(_parsed(entry, separator, number))
        if goproxy and not entries:
            raise Failed("GOPROXY is set, but has no entry. Name a proxy, or unset it.")

        self._secrets = {proxy.url.query for proxy in self._proxies}
        for proxy in self._proxies:
            self._remember(proxy.login)

    @classmethod
    def of_this_machine(cls) -> Proxies:
        return cls(_setting("GOPROXY"), _setting("GOAUTH"))

    def for_go(self) -> dict[str, str]:
        """Return the variables with which Go reaches the same proxies, under the same logins."""
        entries = []
        for proxy in self._proxies:
            url, login = proxy.url, proxy.login

            # Go would miss a login of .netrc behind a byte order mark, or one without the proxy's port.
            if not login and url.scheme == "https" and ["netrc"] in self._methods:
                with suppress(NoLogin):  # the proxy may need none
                    login = logins.in_netrc(url.geturl())
            if login:
                self._remember(login)
                url = url._replace(netloc=f"{quote(login.user, safe='')}:{quote(login.password, safe='')}@{url.netloc}")
            entries.append(url.geturl() + proxy.separator)
        return {"GOPROXY": "".join(entries) + self._keyword, "GOAUTH": self._goauth}

    def without_secrets(self, text: str) -> str:
        """Return a message of Go or of a proxy. Go hides only a password, and not a token that is the user's name."""
        text = re.sub(r"://[^/\s]*@", "://", text)
        for url in (proxy.url for proxy in self._proxies if proxy.url.netloc and proxy.url.path):
            text = text.replace(url.netloc + url.path, f"{url.netloc}/…")
        for secret in sorted(filter(None, self._secrets), key=len, reverse=True):
            text = text.replace(secret, "…")
        return text

    def download(self, path: str, file: Path) -> None:
        """Write what the first proxy that has this path serves."""
        is_direct = self._keyword == "direct" or not (self._proxies or self._keyword)
        reasons = []
        for proxy in self._proxies + [Proxy(urlsplit(GO_DOWNLOADS), None, "")] * is_direct:
            try:
                return self._download_from(proxy, path, file)
            except _NotServed as error:
                reasons.append(self.without_secrets(str(error)))
                if not (error.is_absent or proxy.separator == "|"):
                    break
        else:
            reasons += ["GOPROXY says `off`"] * (self._keyword == "off")
        raise Failed(f"Go cannot be downloaded ({'; '.join(reasons)}). {ADVICE}")

    def _download_from(self, proxy: Proxy, path: str, file: Path) -> None:
        url = proxy.url._replace(path=f"{proxy.url.path}/{path}").geturl()
        notes: dict[str, None] = {}
        headers = proxy.login.headers if proxy.login else self._headers(proxy, url, None, notes)
        refusal = _fetch(url, headers, file)

        # Some methods give a login only once the proxy has refused a request.
        if refusal and HTTPStatus.BAD_REQUEST <= refusal.code < HTTPStatus.INTERNAL_SERVER_ERROR:
            answer = f"HTTP/1.1 {refusal.code} {refusal.reason}\n{refusal.headers}"
            second = self._headers(proxy, url, answer, notes)
            if second and second != headers:
                headers = second
                refusal = _fetch(url, headers, file)
        if refusal is None:
            return

        why = f"{_host(refusal.url)} answers with status {refusal.code}"
        if refusal.code in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
            why += ": it refuses the login" if headers else ": no login was found for it"
            if not proxy.may_get_a_login:
                notes["a login is sent only over https"] = None
        raise _NotServed(
            ", and ".join([why, *notes]), is_absent=refusal.code in (HTTPStatus.NOT_FOUND, HTTPStatus.GONE)
        )

    def _headers(self, proxy: Proxy, url: str, refusal: str | None, notes: dict[str, None]) -> Headers:
        """Return the headers of the first method that has any. A method that fails only adds to `notes`, as in Go."""
        for method in self._methods if proxy.may_get_a_login else ():
            try:
                if headers := logins.headers_by(method, url, refusal):
                    self._secrets |= {value.rpartition(" ")[2] for value in headers.values()}
                    return headers
            except NoLogin as error:
                notes[str(error)] = None
        return {}

    def _remember(self, login: Login | None) -> None:
        if login:
            secret = login.password or login.user
            self._secrets |= {secret, quote(secret, safe=""), login.headers["Authorization"].removeprefix("Basic ")}


def _setting(name: str) -> str:
    """Return a setting of Go. An installed Go also knows what `go env -w` has set."""
    given = os.environ.get(name, "")
    if given or shutil.which("go") is None:
        return given
    environment = os.environ | {"GOTOOLCHAIN": "local"}  # a go.mod in this folder could make it download another Go
    done = subprocess.run(["go", "env", name], env=environment, capture_output=True, text=True, check=False)
    return done.stdout.strip()


def _parsed(entry: str, separator: str, number: int) -> Proxy:
    # Go lets the scheme be left out. But after another entry, `…@HOST` is the rest of a password with a comma.
    is_rest_of_a_login = number > 1 and "@" in entry
    if ":/" not in entry and re.search(r"[.:/]", entry) and not is_rest_of_a_login:
        entry = f"https://{entry}"

    try:
        url = urlsplit(entry.rstrip("/"))
        _ = url.port  # raises if it is no number
    except ValueError:
        raise Failed(NO_URL.format(number=number)) from None
    if url.scheme == "file" and not url.netloc:
        return Proxy(url, None, separator)

    # A / or ? in a login ends the host early, so a part of the login would be looked up and printed as the host.
    if url.scheme not in ("http", "https") or not url.hostname or "@" in url.path + url.query + url.fragment:
        raise Failed(NO_URL.format(number=number))

    login = None if url.username is None else Login(unquote(url.username), unquote(url.password or ""))
    proxy = Proxy(url._replace(netloc=url.netloc.rpartition("@")[2]), login, separator)
    if login and not proxy.may_get_a_login:
        raise Failed(f"Entry {number} of GOPROXY would send its login unencrypted, which Go refuses too. Use https://.")
    return proxy


class _Redirects(urllib.request.HTTPRedirectHandler):
    """Keeps a login from other hosts: proxies redirect large files to a storage service."""

    def __init__(self, url: str) -> None:
        self.last_url = url

    @override
    def redirect_request(
        self, req: urllib.request.Request, *others: Any, **named: Any
    ) -> urllib.request.Request | None:
        new = super().redirect_request(req, *others, **named)
        if new:
            self.last_url = new.full_url
            if urlsplit(new.full_url)[:2] != urlsplit(req.full_url)[:2]:
                new.headers.clear()
        return new


def _fetch(url: str, headers: Headers, file: Path) -> HTTPError | None:
    """Write what the URL serves, or return the server's refusal. Raise _NotServed if no server answers."""
    redirects = _Redirects(url)
    request = urllib.request.Request(url, headers=dict(headers))  # noqa: S310 (_parsed checks the scheme)
    try:
        with urllib.request.build_opener(redirects).open(request, timeout=TIMEOUT_S) as answer, file.open("wb") as copy:
            copy.write(answer.read())  # unlike a read in pieces, this raises if the answer is cut off
    except HTTPError as refusal:
        refusal.close()
        return refusal
    except OSError as error:
        cause = error.reason if isinstance(error, URLError) else error
        raise _NotServed(
            f"{_host(redirects.last_url)}: {cause}", is_absent=isinstance(cause, FileNotFoundError)
        ) from None
    except (ValueError, HTTPException) as error:  # its text can quote a URL, or the login of https_proxy
        raise _NotServed(f"{_host(redirects.last_url)}: {type(error).__name__}") from None
    return None


def _host(url: str) -> str:
    return urlsplit(url).netloc.rpartition("@")[2] or "the folder"
