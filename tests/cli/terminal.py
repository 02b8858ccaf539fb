"""An output stream that counts as a terminal."""

import io


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True
