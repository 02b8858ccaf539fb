"""The build's programs that fetch the packages' Python, and that check the libraries of both processors.

They run with the packaging tools, which `make delivery` installs.
"""

import os
import re
import shutil
import subprocess
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from pathlib import Path
from threading import Thread

import pytest

from tests.delivery.paths import the_deb
from tests.delivery.releases import ARCH
from tests.kit.checkout import ROOT

pytestmark = [pytest.mark.delivery, pytest.mark.tier("release")]

ARCHIVES = ROOT / ".cache/package/conda"


def tool(name: str, *arguments: object, **variables: str) -> subprocess.CompletedProcess[str]:
    command = [ROOT / ".cache/package/tools/bin/python", ROOT / "packer/package" / name, *arguments]
    return subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, check=False)


def test_a_library_that_is_neither_carried_nor_declared_fails_the_build(tmp_path):
    subprocess.run(["dpkg-deb", "--extract", the_deb(), tmp_path], check=True)
    declared = tool("system_libraries.py", tmp_path / "opt", "deb").stdout.strip()
    assert "libsqlite3-0" in declared
    assert declared in subprocess.check_output(["dpkg-deb", "--field", the_deb(), "Depends"], text=True)

    (tmp_path / "opt/etcd-asg-agent/python/lib/libzstd.so.1").unlink()
    done = tool("system_libraries.py", tmp_path / "opt", "deb")
    assert done.returncode == 1
    assert re.search(r"_zstd\S+ needs libzstd.so.1, which the package neither carries nor declares", done.stderr)


def test_a_program_for_a_newer_glibc_fails_the_build(tmp_path):
    shutil.copy("/bin/true", tmp_path)
    assert "true needs a newer glibc" in tool("system_libraries.py", tmp_path, "rpm").stderr


@pytest.fixture
def mirror(tmp_path):
    """Yields the URL of a mirror of conda-forge, with a login and a token in it."""
    shutil.copytree(ARCHIVES, tmp_path / "mirror/t/t0ken/conda-forge")
    with HTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=tmp_path / "mirror")) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://builder:s3cret@127.0.0.1:{server.server_port}/t/t0ken"
        server.shutdown()


def install(folder: Path, mirror: str) -> subprocess.CompletedProcess[str]:
    (folder / "sbom.json").write_text('{"components": []}')
    places = (folder / "cache", folder / "python", folder / "sbom.json")
    return tool("interpreter.py", "install", ARCH, *places, CONDA_CHANNEL_ALIAS=mirror)


def test_a_damaged_archive_in_the_cache_is_fetched_again_from_the_mirror(mirror, tmp_path):
    shutil.copytree(ARCHIVES, tmp_path / "cache")
    for archive in tmp_path.glob("cache/*/openssl-*"):
        archive.write_bytes(b"cut off")
    assert install(tmp_path, mirror).stderr == ""
    assert (tmp_path / "python/lib/libssl.so.3").exists()


@pytest.mark.parametrize(
    ("spoil", "said"),
    [(lambda file: file.write_bytes(b"other"), "does not have the checksum"), (Path.unlink, "cannot be downloaded")],
    ids=["altered", "missing"],
)
def test_a_mirrors_fault_is_one_line_without_the_login(spoil, said, mirror, tmp_path):
    for archive in tmp_path.glob("mirror/t/t0ken/conda-forge/*/openssl-*"):
        spoil(archive)
    done = install(tmp_path, mirror)
    assert done.returncode == 1
    (line,) = done.stderr.splitlines()
    assert said in line
    assert "s3cret" not in line
    assert "t0ken" not in line
    assert not (tmp_path / "python").exists()


@pytest.mark.parametrize("url", ["mirror.example/conda", "http://builder:s3/cret@127.0.0.1:1"])
def test_a_mirror_that_is_no_url_is_one_line_without_it(url, tmp_path):
    (line,) = install(tmp_path, url).stderr.splitlines()
    assert "CONDA_CHANNEL_ALIAS is no URL" in line
    assert "cret" not in line
