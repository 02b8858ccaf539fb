"""More endpoints than there are channels: each is asked, in bounded time and without a thread for each."""

import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from datetime import timedelta

import pytest

from agent.etcd.channels import BATCH_SIZE
from agent.etcd.client import BATCH_DEADLINES, Deadlines, EtcdClient
from agent.etcd.library import grpc, wire
from agent.model.etcd.cluster import MemberStatus
from agent.model.ids import ClientUrl
from tests.etcd.dead_ports import dead_ports

PATIENT = Deadlines(status=timedelta(seconds=30))


@pytest.fixture
def answering() -> Iterator[list[ClientUrl]]:
    """40 ports that answer Status slowly: a channel that is closed too early loses its answer."""
    said = wire.StatusResponse(header=wire.ResponseHeader(cluster_id=1, member_id=1)).SerializeToString()

    def status(*_: object) -> bytes:
        time.sleep(0.1)
        return said

    methods: dict[str, grpc.RpcMethodHandler[bytes, bytes]] = {"Status": grpc.unary_unary_rpc_method_handler(status)}
    with ThreadPoolExecutor(BATCH_SIZE) as pool:
        server = grpc.server(
            pool,
            [grpc.method_handlers_generic_handler("etcdserverpb.Maintenance", methods)],
            options=[("grpc.so_reuseport", 0)],
        )
        urls = [ClientUrl(f"http://127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}") for _ in range(40)]
        server.start()
        yield urls
        server.stop(0).wait()


def test_each_of_300_endpoints_is_asked(answering: list[ClientUrl]) -> None:
    with ExitStack() as stack, closing(EtcdClient(deadlines=PATIENT)) as etcd:
        urls = [*answering[:20], *dead_ports(stack, 260, accept=False), *answering[20:]]
        for _ in range(2):
            said = etcd.statuses(urls)
            assert list(said) == urls
            assert [url for url in urls if isinstance(said[url], MemberStatus)] == answering
        assert etcd.listening(urls) == set(answering)


def test_looking_for_listeners_starts_no_thread() -> None:
    started = set[str]()
    with ExitStack() as stack, closing(EtcdClient(deadlines=PATIENT)) as etcd:
        stack.callback(threading.setprofile, threading.getprofile())
        threading.setprofile(lambda *_: started.add(threading.current_thread().name))
        assert not etcd.listening(dead_ports(stack, 300, accept=False))
    assert not started


def test_endpoints_that_hang_take_a_bounded_number_of_deadlines_and_count_as_listeners() -> None:
    asked: list[object] = []
    etcd = EtcdClient(deadlines=Deadlines(status=timedelta(seconds=0.1)), on_call=lambda *call: asked.append(call))
    with ExitStack() as stack, closing(etcd):
        urls = dead_ports(stack, 10 * BATCH_SIZE, accept=True)
        assert etcd.listening(urls) == set(urls)
    assert BATCH_SIZE <= len(asked) <= (BATCH_DEADLINES + 1) * BATCH_SIZE


INTERRUPTS = """
import faulthandler, itertools, signal, sys
from datetime import timedelta
from agent.etcd.client import Deadlines, EtcdClient
from agent.model.faults import try_read

signal.signal(signal.SIGINT, signal.default_int_handler)
etcd, url = EtcdClient(deadlines=Deadlines(status=timedelta(seconds=30))), sys.argv[1]
call = {"one": lambda: try_read(lambda: etcd.status(url)), "batch": lambda: etcd.statuses([url])}[sys.argv[2]]

def interrupt(frame, event, _):
    if frame.f_code.co_name == "__exit__" and frame.f_globals["__name__"] == "threading" and next(releases) == place:
        signal.raise_signal(signal.SIGINT)

call()
for place in range(3):
    faulthandler.dump_traceback_later(60, exit=True)
    releases = itertools.count()
    try:
        sys.settrace(interrupt)
        call()
    except KeyboardInterrupt:
        sys.settrace(None)
        print(etcd.statuses([url])[url].member_id)
etcd.close()
"""
"""Sends Ctrl-C just before gRPC releases a lock. Python handles a signal there if it came while gRPC's C code ran."""


@pytest.mark.parametrize("call", ["one", "batch"])
def test_a_channel_still_works_after_ctrl_c_during_a_call(answering: list[ClientUrl], call: str) -> None:
    command = [sys.executable, "-c", INTERRUPTS, answering[0], call]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout.split()) == (0, ["1"] * 3), done.stderr
