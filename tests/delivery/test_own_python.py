"""The package's own Python, on a Debian that has no other. What it takes from the system is the system's own."""

import ssl
import subprocess
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread

import pytest

from tests.delivery.booted import install, layered
from tests.delivery.marks import ON_THE_TREE
from tests.delivery.paths import PYTHON, the_deb
from tests.kit.checkout import ROOT

pytestmark = [*ON_THE_TREE, pytest.mark.tier("release")]


@pytest.fixture(scope="module")
def root(debian, tmp_path_factory):
    assert not list(debian.tree.glob("usr/bin/python*"))
    with layered(debian.tree, tmp_path_factory.mktemp("own-python")) as root:
        install(root, the_deb())
        yield root


def run(root: Path, *command: str, **variables: str) -> subprocess.CompletedProcess[str]:
    environment = {"PATH": "/usr/sbin:/usr/bin", **variables}
    inside = ["unshare", f"--mount-proc={root}/proc", "chroot", root]
    return subprocess.run([*inside, *command], env=environment, capture_output=True, text=True, check=False)


def test_every_module_and_every_compiled_library_loads(root):
    script = (ROOT / "tests/delivery/import_everything.py").read_text()
    done = run(root, PYTHON, "-ISB", "-c", script, "/opt/etcd-asg-agent/lib")
    assert done.returncode == 0, done.stderr
    ours, compiled = map(int, done.stdout.split())
    assert ours == len(list(root.glob("opt/etcd-asg-agent/lib/agent/**/*.py"))) - 2  # agent itself, and __main__
    assert compiled > 50


def test_it_knows_the_systems_time_zones(root):
    done = run(root, PYTHON, "-ISB", "-c", "import zoneinfo; print(zoneinfo.ZoneInfo('Europe/Paris'))")
    assert done.stdout == "Europe/Paris\n", done.stderr


def test_the_lab_is_left_out_and_the_command_says_where_to_get_it(root):
    done = run(root, "etcd-asg-agent", "lab", "demo")
    assert done.returncode == 1
    assert "run `make lab` in a checkout" in done.stderr
    assert "--state-dir" not in (root / "usr/share/bash-completion/completions/etcd-asg-agent").read_text()


@pytest.fixture
def endpoint(tmp_path):
    """An HTTPS server that denies everything, and notes each request. A company's CA is its own certificate."""
    make = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=company -addext subjectAltName=IP:127.0.0.1"
    subprocess.run([*make.split(), "-out", "ca.crt", "-keyout", "ca.key"], cwd=tmp_path, check=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "ca.crt", tmp_path / "ca.key")

    class Denying(BaseHTTPRequestHandler):
        def do_POST(self):
            server.requests += 1
            self.send_error(403)

    with HTTPServer(("127.0.0.1", 0), Denying) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        server.requests, server.ca = 0, tmp_path / "ca.crt"
        Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def test_a_companys_ca_is_trusted_for_aws_once_it_is_in_the_systems_store(root, endpoint):
    def reaches_aws(**variables: str) -> bool:
        before = endpoint.requests
        variables |= {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret"}
        url = f"https://127.0.0.1:{endpoint.server_port}"
        run(root, "etcd-asg-agent", "clusters", "--region", "eu-west-1", AWS_ENDPOINT_URL=url, **variables)
        return endpoint.requests > before

    assert not reaches_aws()

    (root / "root/public.crt").write_bytes((root / "etc/ssl/certs/ca-certificates.crt").read_bytes())
    (root / "usr/local/share/ca-certificates/company.crt").write_bytes(endpoint.ca.read_bytes())
    assert run(root, "update-ca-certificates").returncode == 0
    assert reaches_aws()
    assert not reaches_aws(AWS_CA_BUNDLE="/root/public.crt")
