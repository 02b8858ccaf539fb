"""Reads PEM as etcd does, which uses Go's `encoding/pem`. Every check of what etcd would load begins here.

Go silently skips a block unless its BEGIN and its END each have a line of their own, with valid Base64 between them.
OpenSSL accepts more, such as a byte order mark. So etcd may lack a CA of a file that passes `openssl verify`.
"""

import base64
import re
import textwrap
from dataclasses import dataclass
from pathlib import Path

from agent.model.limits import PEM_FILE
from agent.system import bounded_reads

CERTIFICATE = "CERTIFICATE"

_BLOCK = re.compile(
    rb"""
    ^-----BEGIN\ (?P<kind>.*)-----[ \t]*\r?\n
    (?:(?!.*-----BEGIN\ |-----END\ )[^:\n]*:.*\n(?!-----END\ ))*  # headers, which etcd ignores
    (?P<text>[A-Za-z0-9+/= \t\r\n]*)
    ^-----END\ (?P=kind)-----[ \t]*(?:\r?\n|\Z)
    """,
    re.MULTILINE | re.VERBOSE,
)
_BASE64 = re.compile(rb"[A-Za-z0-9+/]*={0,2}")
_CERTIFICATE_MARKER = re.compile(rb"(-----(?:BEGIN|END) CERTIFICATE-----)\s*")

_HOW_TO_SAVE = "save it as plain text without a byte order mark, with each BEGIN and END unindented on its own line"


@dataclass(frozen=True, slots=True)
class Block:
    kind: str  # the words after BEGIN
    der: bytes

    @property
    def pem(self) -> str:
        """The block in the usual form, which every program reads."""
        lines = textwrap.wrap(base64.b64encode(self.der).decode(), 64)
        return "\n".join((f"-----BEGIN {self.kind}-----", *lines, f"-----END {self.kind}-----", ""))


def read(path: Path) -> bytes:
    """Return the content of a PEM file. Raise OSError."""
    bounded_reads.checked(path, PEM_FILE)
    return path.read_bytes()


def blocks_in(content: bytes) -> list[Block]:
    """Return the blocks that etcd finds."""
    blocks = []
    for match in _BLOCK.finditer(content):
        text = b"".join(match["text"].split())
        if len(text) % 4 == 0 and _BASE64.fullmatch(text):
            blocks.append(Block(match["kind"].decode(errors="replace"), base64.b64decode(text)))
    return blocks


def certificates_anywhere_in(content: bytes) -> list[Block]:
    """Return the whole certificates, also those that etcd would skip because BEGIN or END shares its line."""
    on_own_lines = _CERTIFICATE_MARKER.sub(rb"\n\1\n", content)
    return [block for block in blocks_in(on_own_lines) if block.kind == CERTIFICATE]


def certificates_in(content: bytes, *, is_bundle: bool = False) -> list[Block]:
    """Return the certificates. Raise ValueError if etcd would find none.

    With `is_bundle`, any other kind of block is an error too, because etcd refuses such a file of CAs.
    """
    blocks = blocks_in(content)
    if is_bundle and (other := next((block.kind for block in blocks if block.kind != CERTIFICATE), None)):
        raise ValueError(f"it holds a block of the kind {other}, and etcd accepts only certificates")

    certificates = [block for block in blocks if block.kind == CERTIFICATE]
    if not certificates:
        raise ValueError(why_misread(content) or "it holds no certificate in PEM")
    return certificates


def why_misread(content: bytes) -> str:
    """Return how many of the certificates etcd would skip, and what to do about it, or "" if it reads them all."""
    meant = _certificates_meant(content)
    found = sum(block.kind == CERTIFICATE for block in blocks_in(content))
    if found >= meant:
        return ""
    skipped = "its certificate" if meant == 1 else f"{meant - found} of its {meant} certificates"
    return f"etcd would skip {skipped}. Check that nothing is cut off, and {_HOW_TO_SAVE}"


def require_key(content: bytes) -> None:
    """Raise ValueError unless etcd finds a private key."""
    if not any(block.kind.endswith("PRIVATE KEY") for block in blocks_in(content)):
        raise ValueError(f"etcd would find no key in it: {_HOW_TO_SAVE}")


def _certificates_meant(content: bytes) -> int:
    """Return how many certificates a person sees in the file, without those that are commented out."""
    lines = content.replace(b"\0", b"").splitlines()  # without its zero bytes, UTF-16 reads like ASCII
    text = b"\n".join(line for line in lines if not line.lstrip().startswith(b"#"))
    # A certificate that is cut off has only one of its two lines.
    return max(text.count(b"-BEGIN CERTIFICATE-"), text.count(b"-END CERTIFICATE-"))
