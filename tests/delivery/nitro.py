"""Loop devices that a booted machine sees as a Nitro instance sees EBS volumes: by the ID in their serial numbers.

A container cannot get a new block device while it runs. So each disk is always there, and the kept volume's disk shows
its serial number only while the emulated EC2 has the volume attached to the machine's instance.
"""

import fcntl
import http.client
import os
import struct
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

from tests.delivery.loop_volume import Volume

EXT4_IOC_SHUTDOWN, NOLOGFLUSH = 0x8004587D, 2


class Disk(Volume):
    """A loop device with a stand-in for its folder in sysfs."""

    def __init__(self, folder: Path, volume: str = "") -> None:
        self.known = folder / "sys"
        (self.known / "holders").mkdir(parents=True)
        (self.known / "device").mkdir()
        (self.known / "ro").write_text("0\n")
        (self.known / "stat").write_text("900 0 9000 100 0 0 0 0 0 0 0\n")
        super().__init__(folder, size=1 << 30)
        self.show(volume)

    def show(self, volume: str) -> None:
        """Put the volume's ID into the serial number. Empty: the disk is not attached."""
        (self.known / "serial").write_text(volume.replace("-", "") + "\n")
        (self.known / "serial").rename(self.known / "device/serial")

    @property
    def in_sysfs(self) -> str:
        return f"/sys/devices/virtual/block/{self.device.name}"

    @property
    def options(self) -> tuple[str, str]:
        """The options that give the disk to a machine of systemd-nspawn."""
        return f"--bind={self.device}", f"--bind-ro={self.known}:{self.in_sysfs}"

    def is_in_use(self) -> bool:
        """Return whether the kernel has it mounted, in any namespace."""
        try:
            os.close(os.open(self.device, os.O_RDONLY | os.O_EXCL))
        except OSError:
            return True
        return False

    def needs_replay(self) -> bool:
        """Return whether ext4's superblock has the flag INCOMPAT_RECOVER, which only an unmount clears."""
        with self.file.open("rb") as file:
            return bool(os.pread(file.fileno(), 1, 1024 + 0x60)[0] & 0x4)

    def cut_power(self, mounted: Path) -> None:
        """End all writing to this disk's filesystem at once, without a flush of its journal."""
        fd = os.open(mounted, os.O_RDONLY)
        try:
            assert os.fstat(fd).st_dev == self.device.stat().st_rdev, "another filesystem is mounted there"
            fcntl.ioctl(fd, EXT4_IOC_SHUTDOWN, struct.pack("I", NOLOGFLUSH))
        finally:
            os.close(fd)


@contextmanager
def disk_in(folder: Path, volume: str = "") -> Iterator[Disk]:
    disk = Disk(folder, volume)
    try:
        yield disk
    finally:
        disk.detach()


@contextmanager
def watched(endpoint: str, before: Callable[[str], None]) -> Iterator[str]:
    """Yield an endpoint that calls `before` with each request's action, and then passes it on to the emulated AWS."""
    lab = urlsplit(endpoint)
    assert lab.hostname is not None
    host = lab.hostname

    class Handler(BaseHTTPRequestHandler):
        def forward(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            before(parse_qs(body.decode(errors="replace")).get("Action", [""])[0])
            connection = http.client.HTTPConnection(host, lab.port, timeout=60)
            try:
                connection.request(self.command, self.path, body, dict(self.headers))
                answer = connection.getresponse()
                content = answer.read()
            finally:
                connection.close()
            self.send_response(answer.status)
            self.send_header("Content-Length", str(len(content)))
            self.end_headers()
            self.wfile.write(content)

        do_POST = forward  # noqa: N815 - the name that http.server looks for

        def log_message(self, *_: object) -> None:
            """Log nothing."""

    with ThreadingHTTPServer((host, 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://{host}:{server.server_port}"
        finally:
            server.shutdown()
