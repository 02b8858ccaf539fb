"""Shows arbitrary bytes, such as a key or a value. `quoted` never gives different bytes the same look."""

import base64
import re
import shlex

MOST_SHOWN = 200  # bytes, by `abridged`
ESCAPES = {ord("\n"): r"\n", ord("\t"): r"\t", ord("\\"): "\\\\", ord("'"): r"\'"}
NOT_PLAIN = re.compile(rb"[^ -~]|[\\']")


def quoted(data: bytes) -> str:
    """Return the bytes as one word for bash or zsh, on one line, and without control characters."""
    text = _text(data)
    if text is not None and text.isprintable() and "'" not in text:
        return shlex.quote(text)

    # In the shell's form $'…', any byte can be written as an escape. Each match is one byte: `match[0][0]`.
    escaped = NOT_PLAIN.sub(lambda match: ESCAPES.get(match[0][0], rf"\x{match[0][0]:02x}").encode(), data)
    return f"$'{escaped.decode()}'"


def abridged(data: bytes) -> str:
    """Return the bytes as `quoted` does. Beyond `MOST_SHOWN`, the rest is replaced by the total length."""
    return quoted(data) if len(data) <= MOST_SHOWN else f"{quoted(data[:MOST_SHOWN])}... ({len(data):,} bytes)"


def as_json(name: str, data: bytes) -> dict[str, str | None]:
    """Return two fields: NAME with the text, or None if the bytes are not UTF-8, and NAME_base64."""
    return {name: _text(data), f"{name}_base64": base64.b64encode(data).decode()}


def _text(data: bytes) -> str | None:
    try:
        return data.decode()
    except UnicodeDecodeError:
        return None
