"""`etcd-asg-agent etcdctl` as a process, with the real etcdctl and a real etcd that it finds by the cluster's name."""

import json
import os
import shutil
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.cli import operators_machine
from tests.cli.named_cluster import named_cluster
from tests.kit.aws.imds_server import DOCUMENT, IDENTITY
from tests.kit.aws.moto_server import HANG
from tests.kit.checkout import ROOT
from tests.kit.etcd import versions
from tests.kit.etcd.calls import PASSWORD
from tests.kit.etcd.cluster import running

pytestmark = [pytest.mark.tier("push"), pytest.mark.etcd]

gateway, desk = operators_machine.gateway, operators_machine.desk


@pytest.fixture
def named(desk, tmp_path):
    with named_cluster(desk, tmp_path) as found:
        yield found


@contextmanager
def started(*words, through=(), **variables):
    environment = {**os.environ, "PATH": str(versions.default().folder), **variables}
    command = [*through, sys.executable, "-m", "agent.cli", "etcdctl", *map(str, words)]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen(command, env=environment, cwd=ROOT, text=True, **pipes) as process:
        try:
            yield process
        finally:
            process.kill()


def typed(*words, stdin="", **variables):
    with started(*words, **variables) as process:
        out, err = process.communicate(stdin)
    assert "Traceback" not in err
    return subprocess.CompletedProcess(words, process.returncode, out, err)


def password_file(folder):
    path = folder / "password"
    path.touch(0o600)
    path.write_text(f"{PASSWORD}\n")
    return f"--set=auth.password_file={path}"


def test_an_operator_is_root_whatever_the_shell_names_and_a_viewer_is_nobody(named, gateway, tmp_path):
    named.start("ca")
    named.switch_authentication_on(None)
    prod = ("--cluster", named.desk.cluster)
    stale = {f"ETCDCTL_{each}": str(tmp_path / "other") for each in ("ENDPOINTS", "CACERT", "CERT", "KEY", "USER")}

    assert typed("put", "a", *prod, stdin="from\nstdin", **stale).stdout == "OK\n"
    assert typed("get", "a", "--print-value-only", *prod).stdout == "from\nstdin\n"
    assert len(json.loads(typed("endpoint", "hashkv", "--cluster", "--json", *prod).stdout)) == 1
    refused = typed("user", "get", "nobody", *prod)
    assert (refused.returncode, refused.stdout) == (1, "")
    assert "user name not found" in refused.stderr

    gateway.spoil("WithDecryption", 400, b'{"__type": "AccessDeniedException", "message": "no"}', times=100)
    as_viewer = typed("get", "a", *prod)
    assert (as_viewer.returncode, as_viewer.stdout) == (1, "")
    assert "A viewer may not" in as_viewer.stderr


def test_a_replaced_generation_gets_a_write_only_if_a_member_is_named_or_s3_is_silent(named, gateway):
    named.start()
    named.record()
    named.begin_generation_2()
    put = ("put", "a", "1", "--cluster", named.desk.cluster)
    refused = typed(*put)
    assert (refused.returncode, refused.stdout) == (1, "")
    assert "the newest generation (2) is another cluster" in refused.stderr
    assert typed(*put, "--member", named.instance).stdout == "OK\n"

    gateway.spoil("000002", HANG, times=1000)
    unchecked = typed(*put)
    assert unchecked.stdout == "OK\n"
    assert "S3 did not answer within" in unchecked.stderr


def test_a_named_user_never_gets_the_administrators_rights(named):
    named.start("ca")
    named.clients().etcd.add_user(named.server.client_url, "app", PASSWORD)
    named.switch_authentication_on(PASSWORD)
    put = ("put", "a", "--cluster", named.desk.cluster)
    assert "etcdctl was not run" in typed(*put, "1", "--user", "app:").stderr
    assert "permission denied" in typed(*put, "--user", "app", stdin=f"{PASSWORD}\nthe value").stderr


@pytest.mark.parametrize("end", [signal.SIGPIPE, pytest.param(signal.SIGINT, marks=pytest.mark.tier("night"))])
def test_a_signal_ends_etcdctl_itself_and_the_key_was_in_no_folder(named, end):
    named.start("ca")
    prod = ("--cluster", named.desk.cluster)
    typed("put", "a", "x" * 100_000, *prod)  # more than a pipe holds
    with started("watch", "a", "--rev=1", *prod) as process:
        assert process.stdout.readline() == "PUT\n"
        arguments = Path(f"/proc/{process.pid}/cmdline").read_text().split("\0")
        key = next(each for each in arguments if each.startswith("--key=")).removeprefix("--key=")
        assert Path(key.replace("self", str(process.pid))).stat().st_nlink == 0
        if end == signal.SIGPIPE:
            process.stdout.close()
        else:
            process.send_signal(end)
        assert process.wait() == -end


def test_the_password_is_used_only_if_needed_and_is_in_no_argument(named, tmp_path):
    named.start()
    named.publish({"auth.user": "root"})
    prod = ("--cluster", named.desk.cluster)
    without = typed("put", "a", "1", *prod)
    assert (without.stdout, without.stderr) == ("OK\n", "")

    named.switch_authentication_on(PASSWORD)
    assert "--set auth.password_file=PATH" in typed("get", "a", *prod).stderr
    assert typed("get", "a", "--user", f"root:{PASSWORD}", *prod).stdout == "a\n1\n"
    with started("watch", "a", "--rev=1", *prod, password_file(tmp_path)) as process:
        assert process.stdout.readline() == "PUT\n"
        assert PASSWORD not in Path(f"/proc/{process.pid}/cmdline").read_text()


def test_another_etcd_does_not_get_the_password(named, tmp_path):
    named.start()
    named.publish({"auth.user": "root"})
    named.switch_authentication_on(PASSWORD)
    prod = ("--cluster", named.desk.cluster, password_file(tmp_path))
    show = ("lock", "a", "--", "/usr/bin/env")
    assert PASSWORD in typed(*prod, "--endpoints", named.server.client_url, *show).stdout
    (tmp_path / "other").mkdir()
    with running(versions.default().etcd, tmp_path / "other", 1) as other:
        elsewhere = typed(*prod, "--endpoints", other.servers[0].client_url, *show)
    assert elsewhere.returncode == 0
    assert PASSWORD not in elsewhere.stdout
    assert "only for members" in elsewhere.stderr


@pytest.mark.tier("night")
def test_with_files_the_operator_names_a_certificate(named):
    named.start("files")
    prod, pair = ("--cluster", named.desk.cluster), named.authority.issue("anna")
    assert "--set tls.cert=PATH --set tls.key=PATH" in typed("get", "a", *prod).stderr
    assert typed("put", "a", "1", *prod, f"--set=tls.cert={pair.cert}", f"--set=tls.key={pair.key}").stdout == "OK\n"
    assert typed("get", "a", *prod, "--cert", pair.cert, "--key", pair.key).stdout == "a\n1\n"


@pytest.fixture
def on_its_instance(named, imds):
    """The variables of a shell on the cluster's instance."""
    imds.texts[DOCUMENT] = json.dumps(IDENTITY | {"instanceId": named.instance, "privateIp": named.server.address})
    return {"AWS_EC2_METADATA_SERVICE_ENDPOINT": imds.gateway.url, "AWS_EC2_METADATA_DISABLED": "false"}


def test_on_an_instance_it_needs_no_ec2(named, on_its_instance, gateway):
    named.start()
    gateway.spoil("", 403, b"<Response><Errors><Error><Code>AuthFailure</Code></Error></Errors></Response>", times=100)
    done = typed(
        "put", "a", "1", "--config", named.desk.config, "--set=timing.etcd_status_timeout=30s", **on_its_instance
    )
    assert done.stdout == "OK\n"
    assert "EC2 did not list" in done.stderr


def test_a_user_who_cannot_read_the_agents_key_gets_none_from_the_instance_role(named, on_its_instance, tmp_path):
    named.start("ca")
    (tmp_path / "data").mkdir(mode=0)
    settings = ("--config", named.desk.config, "--set=tls.mode=ca", f"--set=etcd.data_root={tmp_path}/data")
    unprivileged = (shutil.which("setpriv"), "--bounding-set=-all", "--inh-caps=-all") if os.geteuid() == 0 else ()
    done = typed("get", "a", *settings, through=unprivileged, **on_its_instance)
    (tmp_path / "data").chmod(0o700)
    assert done.returncode == 1
    assert "(Permission denied): run this as root" in done.stderr


@pytest.mark.parametrize("words", [("snapshot", "status"), ("defrag", "--data-dir")])
def test_a_command_on_a_missing_file_fails_and_names_etcdutl(words, tmp_path):
    ended = typed(*words, tmp_path / "missing")
    assert ended.returncode == 1
    assert f"`etcdutl {words[0]}" in " ".join(ended.stderr.split())


def test_a_command_on_files_takes_the_etcdctl_of_the_settings(tmp_path):
    for name in ("etcd", "etcdctl"):
        (tmp_path / name).write_text('#!/bin/sh\necho "etcdctl version: 3.5.37 ran $*"\n')
        (tmp_path / name).chmod(0o755)
    settings = ("cluster.name=prod", "storage.bucket=acme", f"etcd.binary={tmp_path}/etcd")
    ended = typed("snapshot", "status", "a.db", *(f"--set={setting}" for setting in settings))
    assert "snapshot status a.db" in ended.stdout, ended.stderr


def test_help_needs_no_cluster_and_a_mistake_is_named(tmp_path):
    assert "Defragments" in typed("defrag", "--help").stdout
    missing = typed("version", PATH=str(tmp_path))
    assert missing.returncode == 1
    assert "there is no etcdctl" in missing.stderr
    assert typed().returncode == 2
    assert typed("defrag", "--cluster", "--member", "i-0a").returncode == 2
