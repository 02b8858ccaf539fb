"""Size and depth limits on what the agent reads and stores. contributing/bounds.md lists them all."""

from dataclasses import dataclass

KIB = 1 << 10
MIB = 1 << 20
GIB = 1 << 30


class OverLimit(ValueError):
    """An input is too large or nested too deeply. `str()` names the limit."""


@dataclass(frozen=True, slots=True)
class Limit:
    """The maximum for one kind of input."""

    what: str  # the kind of input, for the error message
    most: int  # the maximum, in `unit`
    unit: str = "bytes"

    def __str__(self) -> str:
        for size, name in ((GIB, "GiB"), (MIB, "MiB"), (KIB, "KiB")):
            if self.unit == "bytes" and self.most % size == 0:
                return f"{self.most // size} {name}"
        return f"{self.most} {self.unit}"

    def exceeded(self) -> OverLimit:
        """Return the error for an input that is over this limit."""
        return OverLimit(f"over the limit of {self} for {self.what}")

    def check(self, found: int) -> None:
        """Raise OverLimit if `found` is over this limit."""
        if found > self.most:
            raise self.exceeded()


DOCUMENT = Limit("a stored document", MIB)
NESTING = Limit("nesting", 32, "levels")
FREE_TEXT = Limit("free text in a document", 4096, "characters")
LOG_TEXT = Limit("one text in the log or in /status", 16384, "characters")

SETTINGS_FILE = Limit("the settings file", 256 * KIB)
SETTINGS_KEYS = Limit("sections and settings in the file", 500, "keys")
SETTING_TEXT = Limit("a text or a path in a setting", 1024, "characters")
SETTING_ENTRIES = Limit("a list or a table in a setting", 50, "entries")
PEM_FILE = Limit("a certificate or key file", MIB)
PASSWORD = Limit("a password", KIB)

IMDS_ANSWER = Limit("an answer of IMDS", 64 * KIB)
ETCD_METRICS = Limit("etcd's metrics", 8 * MIB)
AGENT_STATUS = Limit("an agent's /status", 16 * MIB)
STATUS_LIST = Limit("the certificates, or a list of `observation`, in /status", 1000, "entries")
RAFT_FILE = Limit("a file or a record of the raft log", GIB)
CHUNK = Limit("a chunk of the log archive", 256 * MIB)
ZSTD_WINDOW = Limit("the window of a zstd file", 128 * MIB)
ETCD_LOG = Limit("etcd.log", 16 * MIB)

HTTP_CONNECTIONS = Limit("clients of the agent's port", 256, "connections")
HTTP_REQUEST = Limit("a request with its headers", 64 * KIB)
HTTP_TIME = Limit("a connection to the agent's port", 10, "seconds")


def clipped(text: str, most: int = FREE_TEXT.most) -> str:
    """Return the text cut to `most` characters. A text that was cut ends in an ellipsis."""
    return text if len(text) <= most else f"{text[: most - 1]}…"
