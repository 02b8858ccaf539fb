"""The forms in which people save a bundle of two CAs. Each function gets the two certificates in PEM."""

from collections.abc import Callable

Form = Callable[[bytes, bytes], bytes]
BOM = "\ufeff".encode()


def _prefixed(prefix: bytes, text: bytes) -> bytes:
    return b"".join(prefix + line for line in text.splitlines(keepends=True))


READ_WHOLE: dict[str, Form] = {
    "CRLF": lambda a, b: (a + b).replace(b"\n", b"\r\n"),
    "comments": lambda a, b: b"# ours\n" + a + b"\nsubject=other\n" + b,
    "a BOM before a comment": lambda a, b: BOM + b"# ours\n" + a + b,
    "a copy that is commented out": lambda a, b: a + _prefixed(b"# ", a) + b,
    "no last newline": lambda a, b: a + b.rstrip(),
    "trailing spaces": lambda a, b: (a + b).replace(b"\n", b" \n"),
    "indented Base64": lambda a, b: a + b.replace(b"\nM", b"\n\t M"),
    "a header": lambda a, b: a + b.replace(b"-----\n", b"-----\nComment: other\n\n", 1),
}
"""etcd trusts both CAs."""

MISREAD: dict[str, Form] = {
    "a BOM": lambda a, b: BOM + a + b,
    "joined to a file with a BOM": lambda a, b: a + BOM + b,
    "joined without a newline": lambda a, b: a.rstrip() + b,
    "joined to a comment": lambda a, b: a + b"# other" + b,
    "all indented": lambda a, b: _prefixed(b"  ", a + b),
    "one line indented": lambda a, b: a + b" " + b,
    "on one line": lambda a, b: a + b.replace(b"\n", b" ") + b"\n",
    "escaped newlines": lambda a, b: a + b.replace(b"\n", b"\\n") + b"\n",
    "only CR": lambda a, b: a + b.replace(b"\n", b"\r"),
    "UTF-16": lambda a, b: a + b.decode().encode("utf-16"),
    "cut short": lambda a, b: a + b[:-60],
    "without its beginning": lambda a, b: a + b[60:],
    "a lost character": lambda a, b: a + b.replace(b"\nM", b"\n", 1),
}
"""etcd silently skips at least one of the CAs."""
