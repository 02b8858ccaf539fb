"""GOPROXY and GOAUTH as users set them, against a proxy on loopback."""

import base64
import os
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from packer.etcd.proxies import Failed, Proxies

TOKEN = "s3cret"


def basic(login: str) -> str:
    return "Basic " + base64.b64encode(login.encode()).decode()


class Handler(BaseHTTPRequestHandler):
    """The first folder of the path is the status to answer with. `go` wants a login, and `moved` redirects.

    A second folder `cut` ends the answer early.
    """

    def do_GET(self) -> None:
        folder, login = self.path.split("/")[1], self.headers.get("Authorization")
        self.server.asked.append((folder, login))
        self.send_response(int({"go": 200 if login == self.server.login else 401, "moved": 302}.get(folder, folder)))
        self.send_header("Location", self.server.moved_to)
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"G" if "/cut/" in self.path else b"Go")

    def do_CONNECT(self) -> None:
        self.send_error(403)

    def log_message(self, *_: object) -> None:
        pass


class Proxy(HTTPServer):
    def __init__(self, home: Path) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.home, self.host = home, f"127.0.0.1:{self.server_port}"
        self.login, self.moved_to, self.asked = basic(f"me:{TOKEN}"), "", []

    def download(self, goproxy: str, goauth: str = "") -> None:
        Proxies(goproxy.replace("HOST", self.host), goauth).download("go.zip", self.home / "go.zip")
        assert (self.home / "go.zip").read_text() == "Go"

    def refusal(self, goproxy: str, goauth: str = "") -> str:
        with pytest.raises(Failed) as failure:
            self.download(goproxy, goauth)
        assert TOKEN not in str(failure.value)
        return str(failure.value).replace(self.host, "HOST")

    def command(self, script: str) -> str:
        (file := self.home / "log in").write_text(f"#!/bin/sh\n{script.replace('HOST', self.host)}\n")
        file.chmod(0o755)
        return f"'{file}'"


@pytest.fixture
def proxy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Proxy]:
    """It is also the HTTP proxy for every other host, so that no request leaves this machine."""
    with Proxy(tmp_path) as server:
        for name in [name for name in os.environ if name.lower().endswith("_proxy") or name == "NETRC"]:
            monkeypatch.delenv(name)
        ours = {"https_proxy": f"http://{server.host}", "no_proxy": "127.0.0.1,localhost", "HOME": str(tmp_path)}
        for name, value in (ours | {"http_proxy": f"http://{server.host}"}).items():
            monkeypatch.setenv(name, value)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


@pytest.mark.parametrize(
    ("written", "meant"),
    [("me:s3cret", "me:s3cret"), ("s3cret", "s3cret:"), ("me%40a:b%2Fc%2C", "me@a:b/c,"), ("me@a:b@c", "me@a:b@c")],
)
def test_a_login_in_the_url(written: str, meant: str, proxy: Proxy) -> None:
    proxy.login = basic(meant)
    proxy.download(f"http://{written}@HOST/go/")


@pytest.mark.parametrize(
    "text",
    [
        "machine HOST login me password s3cret\n",
        "\ufeffmachine 127.0.0.1\r\n  login me\r\n  password s3cret\r\n",
        "# machine HOST login a password b\nmachine other login a password b\nmachine HOST password s3cret login me",
        "machine HOST login a password b\nmachine HOST/go login me password s3cret\n",
    ],
)
def test_a_login_in_netrc(text: str, proxy: Proxy) -> None:
    (proxy.home / ".netrc").write_text(text.replace("HOST", proxy.host), encoding="utf-8")
    proxy.download("http://HOST/go")
    assert "no login was found" in proxy.refusal("http://HOST/go", "off")

    for_go = Proxies(f"{proxy.host}/go,direct", "").for_go()
    assert for_go["GOPROXY"] == f"https://me:{TOKEN}@{proxy.host}/go,direct"


def test_no_other_login_of_netrc_is_sent(proxy: Proxy) -> None:
    (proxy.home / ".netrc").write_text("machine 127.0.0 login a password b\ndefault login me password s3cret\n")
    assert "no login was found" in proxy.refusal("http://HOST/go")


def test_a_netrc_in_another_encoding_is_named_if_a_login_is_needed(proxy: Proxy) -> None:
    (proxy.home / ".netrc").write_text("machine 127.0.0.1 login me password s3cret", encoding="utf-16")
    proxy.download("http://HOST/200")
    assert ".netrc is not UTF-8 text" in proxy.refusal("http://HOST/go")


@pytest.mark.parametrize("when", ["true", 'grep -q " 401 " && [ "$1" = http://HOST/go/go.zip ]'])
def test_a_login_from_a_command(when: str, proxy: Proxy) -> None:
    proxy.login = f"Bearer {TOKEN}"
    sets = rf"https://other\n\nAuthorization: a\n\nhttps://HOST/go/\n\nAuthorization: Bearer {TOKEN}\n\n"
    proxy.download("http://HOST/go", "netrc; " + proxy.command(f"{when} && printf '{sets}'"))


@pytest.mark.parametrize(
    ("script", "said"), [(f"echo {TOKEN}", "does not print what"), (f"echo {TOKEN} >&2; exit 3", "exit code 3")]
)
def test_a_command_that_fails_is_named_without_its_output(script: str, said: str, proxy: Proxy) -> None:
    assert said in proxy.refusal("http://HOST/go", f"{proxy.command(script)} {TOKEN}")


def test_a_login_from_git(proxy: Proxy) -> None:
    (proxy.home / ".gitconfig").write_text("[credential]\nhelper = store\n")
    (proxy.home / ".git-credentials").write_text(f"http://me:{TOKEN}@{proxy.host}\n")
    proxy.download("http://HOST/go", f"git {proxy.home}")


@pytest.mark.parametrize(("host", "keeps_the_login"), [("127.0.0.1", True), ("localhost", False)])
def test_a_login_follows_a_redirect_only_on_its_host(host: str, keeps_the_login: bool, proxy: Proxy) -> None:
    proxy.moved_to = f"http://{host}:{proxy.server_port}/200"
    proxy.download(f"http://me:{TOKEN}@HOST/moved")
    assert proxy.asked[-1] == ("200", proxy.login if keeps_the_login else None)


def test_the_host_of_a_redirect_is_named_when_a_firewall_blocks_it(proxy: Proxy) -> None:
    proxy.moved_to = f"https://storage.example/go.zip?signature={TOKEN}"
    assert "(storage.example: " in proxy.refusal("http://HOST/moved")


@pytest.mark.parametrize(
    "goproxy",
    [
        "http://HOST/404,http://HOST/410, http://HOST/200,",
        "http://HOST/500|http://HOST/go|https://blocked.example|http://HOST/200",
        "http://HOST/200/cut|http://HOST/200",
        "file:///nonexistent,http://HOST/200,off",
    ],
)
def test_a_list_goes_on_to_a_proxy_that_has_the_file(goproxy: str, proxy: Proxy) -> None:
    proxy.download(goproxy)


@pytest.mark.parametrize(
    ("goproxy", "reasons"),
    [
        ("http://HOST/500,http://HOST/200", "(HOST answers with status 500)"),
        ("http://other:s3cret@HOST/go,direct", "(HOST answers with status 401: it refuses the login)"),
        ("http://HOST/404/s3cret,off,http://HOST/200", "(HOST answers with status 404; GOPROXY says `off`)"),
        ("off", "(GOPROXY says `off`)"),
        ("http://HOST/404,direct,http://HOST/200", "(HOST answers with status 404; go.dev: "),
        ("", "(go.dev: "),
        ("me:s3cret@blocked.example/go", "(blocked.example: "),
    ],
)
def test_a_list_ends_where_go_ends_it(goproxy: str, reasons: str, proxy: Proxy) -> None:
    assert reasons in proxy.refusal(goproxy)


@pytest.mark.parametrize(
    ("goproxy", "goauth", "said"),
    [
        *((f"https://me:s3cret{sign}a@HOST", "", "Entry 1 of GOPROXY is not") for sign in "/?#,|["),
        ("https://s3cret/a@HOST", "", "Entry 1 of GOPROXY is not"),
        ("https://s3cret,a@HOST", "", "Entry 2 of GOPROXY is not"),
        ("'https://me:s3cret@HOST'", "", "Entry 1 of GOPROXY is not"),
        ("http://HOST/200,s3cret", "", "Entry 2 of GOPROXY is not"),
        ("http://me:s3cret@proxy.example", "", "would send its login unencrypted"),
        (",", "", "has no entry"),
        ("http://HOST/200", "off;helper s3cret", "`off` beside another"),
    ],
)
def test_a_wrong_setting_is_refused_before_any_request(goproxy: str, goauth: str, said: str, proxy: Proxy) -> None:
    assert said in proxy.refusal(goproxy, goauth)
    assert proxy.asked == []


def test_a_token_that_a_proxy_repeats_is_not_printed() -> None:
    proxies = Proxies("https://me:s3cret%2F@proxy.example", "")
    said = proxies.without_secrets(f"server response: s3cret/ is wrong, in {basic('me:s3cret/')}")
    assert said == "server response: … is wrong, in Basic …"
