"""A stand-in for a member behind the load balancer.

On port 2379 it sends its instance ID, and then echoes. Its health check fails while `<folder>/sick` exists.
"""

import os
import socketserver
import sys
import threading
from contextlib import suppress
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from urllib.parse import urlsplit

folder = Path(sys.argv[1])
own = str(urlsplit(os.environ["AWS_EC2_METADATA_SERVICE_ENDPOINT"]).hostname)


class Echo(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        with suppress(OSError):
            self.request.sendall(folder.name.encode())
            while data := self.request.recv(65536):
                self.request.sendall(data)


class Health(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response_only(200 if self.path == "/well" and not (folder / "sick").exists() else 503)
        self.end_headers()


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True


threading.Thread(target=Server((own, 2379), Echo).serve_forever, daemon=True).start()
Server((own, 8080), Health).serve_forever()
