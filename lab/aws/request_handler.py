"""How the emulated AWS writes a response to a connection."""

from contextlib import suppress
from typing import Any

from moto.moto_server.werkzeug_app import MotoRequestHandler


class RequestHandler(MotoRequestHandler):
    """moto's handler, without its log and with whole responses."""

    def log(self, type: str, message: str, *args: Any) -> None:  # noqa: A002 - the base class's parameter name
        """Do nothing: the call log records every request."""

    def run_wsgi(self) -> None:
        """Send the headers and the body in one write, unless the client waits for `100 Continue`.

        On a busy machine, Terraform's SDK can drop a connection between the two, and then repeats a call that was done.
        """
        if "Expect" not in self.headers:
            self.wfile = self.connection.makefile("wb")
        super().run_wsgi()

    def finish(self) -> None:
        """Drop the buffered response if the client has left, as it does when a call hangs."""
        with suppress(ConnectionError):
            self.wfile.close()
        super().finish()
