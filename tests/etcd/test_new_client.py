"""A request on a new connection: to real etcd, and to ports at which none answers."""

import re
import shlex
import socket
import threading
from contextlib import ExitStack, closing, contextmanager
from datetime import timedelta
from pathlib import Path

import pytest

from agent.etcd.channels import TlsFiles, host_and_port
from agent.etcd.client import EtcdClient
from agent.etcd.new_client import NewClient
from agent.host.connection_limits import read_limits
from agent.model.etcd.new_client import RESERVED_FILES, Symptom
from agent.model.faults import Unavailable
from tests.etcd.dead_ports import dead_ports
from tests.kit.etcd.calls import enable_auth
from tests.kit.etcd.cluster import PATIENCE_S, running
from tests.kit.etcd.secured import secured

PATIENT, BRIEF = timedelta(seconds=PATIENCE_S), timedelta(milliseconds=100)
MANY = 50


def close_one(listener: socket.socket) -> None:
    listener.accept()[0].close()


def assert_answers_without_complaint(client: NewClient, log: Path) -> None:
    before = len(log.read_text())
    assert {client.request() for _ in range(MANY)} == {None}
    assert not re.search("rejected connection|transport|http2", log.read_text()[before:])


def test_a_port_without_an_etcd_shows_how_it_fails() -> None:
    with ExitStack() as stack:
        [closed], [silent] = (dead_ports(stack, 1, accept=each) for each in (False, True))
        assert NewClient(closed, None, PATIENT).request() is Symptom.REFUSED
        assert NewClient(silent, None, BRIEF).request() is Symptom.UNANSWERED

        full = stack.enter_context(socket.create_server(("127.0.0.1", 0), backlog=0))
        stack.enter_context(socket.create_connection(full.getsockname()))
        assert NewClient(f"http://127.0.0.1:{full.getsockname()[1]}", None, BRIEF).request() is Symptom.DROPPED

        closing_one = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        threading.Thread(target=close_one, args=(closing_one,)).start()
        assert NewClient(f"http://127.0.0.1:{closing_one.getsockname()[1]}", None, PATIENT).request() is Symptom.CLOSED


@pytest.mark.etcd
@pytest.mark.every_line
@pytest.mark.tier("push")
def test_it_needs_no_login_and_leaves_no_trace_in_the_raft_log_or_etcds(version, tmp_path) -> None:
    with running(version.etcd, tmp_path, 1) as cluster, closing(EtcdClient()) as etcd:
        (server,) = cluster.servers
        client = NewClient(server.client_url, None, PATIENT)
        assert_answers_without_complaint(client, server.log)
        assert etcd.status(server.client_url).applied_index < MANY
        enable_auth(version, server.client_url)
        assert client.request() is None


@pytest.mark.etcd
@pytest.mark.every_line
@pytest.mark.tier("push")
def test_over_tls_a_refused_certificate_is_no_symptom(version, tmp_path) -> None:
    with contextmanager(secured)(version.etcd, tmp_path, asks_for_certificates=True) as etcd:
        pair = etcd.ca.issue("client")
        client = NewClient(etcd.endpoint, TlsFiles(etcd.ca.cert, pair.cert, pair.key), PATIENT)
        assert_answers_without_complaint(client, etcd.cluster.servers[0].log)
        with pytest.raises(Unavailable):
            NewClient(etcd.endpoint, TlsFiles(etcd.other_ca.cert, pair.cert, pair.key), PATIENT).request()


@pytest.mark.etcd
@pytest.mark.every_line
@pytest.mark.tier("push")
def test_an_etcd_near_its_limit_on_files_answers_only_the_open_connections(version, tmp_path) -> None:
    most, limited = RESERVED_FILES + 20, tmp_path / "limited-etcd"
    limited.write_text(f'#!/bin/sh\nulimit -n {most}\nexec {shlex.quote(str(version.etcd))} "$@"\n')
    limited.chmod(0o700)
    with running(limited, tmp_path, 1) as cluster, closing(EtcdClient()) as etcd:
        (server,) = cluster.servers
        etcd.status(server.client_url)
        with ExitStack() as leaked:
            for _ in range(30):
                leaked.enter_context(socket.create_connection(host_and_port(server.client_url)))
            assert NewClient(server.client_url, None, timedelta(seconds=1)).request() is Symptom.UNANSWERED
            assert etcd.status(server.client_url).leads
            files = read_limits(server.process.pid).open_files
            assert most - RESERVED_FILES <= files.used < files.limit == most
        assert NewClient(server.client_url, None, PATIENT).request() is None
