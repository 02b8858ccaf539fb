"""The writes in which a response leaves. A socket that keeps packets apart shows each."""

import socket

from werkzeug.serving import make_server

from lab.aws.request_handler import RequestHandler


def writes_for(request: bytes) -> list[bytes]:
    def application(_, start):
        start("200 OK", [("Content-Length", "7")])
        return [b"<done/>"]

    server = make_server("127.0.0.1", 0, application, request_handler=RequestHandler)
    client, served = socket.socketpair(type=socket.SOCK_SEQPACKET)
    with server, client:
        with served:
            client.send(request)
            client.shutdown(socket.SHUT_WR)
            server.finish_request(served, ("127.0.0.1", 0))
        return list(iter(lambda: client.recv(4096), b""))


def test_headers_and_body_leave_together() -> None:
    (only,) = writes_for(b"POST / HTTP/1.1\r\n\r\n")
    assert b" 200 OK\r\n" in only
    assert only.endswith(b"\r\n\r\n<done/>")


def test_a_client_that_waits_to_send_its_body_is_told_to_go_on_at_once() -> None:
    first, *_, last = writes_for(b"PUT / HTTP/1.1\r\nExpect: 100-continue\r\n\r\n")
    assert first == b"HTTP/1.1 100 Continue\r\n\r\n"
    assert last.endswith(b"<done/>")
