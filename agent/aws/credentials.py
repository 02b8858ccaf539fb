"""Gives every failure of botocore's credential providers one type, and finds out when credentials end.

A provider may raise anything: RuntimeError for expired keys, OSError for a missing `credential_process`, or an error
of STS that would look like the answer to the request that was being signed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import datetime, timedelta
from typing import Any

import botocore.session
from botocore.credentials import ReadOnlyCredentials

from agent.aws.errors import BadCredentials
from agent.model.aws.credentials import Expiring
from agent.system.clock import SystemClock

RENEWED_WITHIN = timedelta(minutes=15)
"""This close to their end, botocore asks the provider for new credentials at each use."""


class Session(botocore.session.Session):
    """A session whose credentials raise only BadCredentials."""

    _guarded: GuardedCredentials | None = None

    def get_credentials(self) -> Any:
        if self._guarded is None:
            name = f"the AWS credentials of profile {self.profile}" if self.profile else "the AWS credentials"
            with _naming(name):
                found = super().get_credentials()
            self._guarded = None if found is None else GuardedCredentials(found, name)
        return self._guarded


class GuardedCredentials:
    """Stands in for botocore's credentials. Thread-safe."""

    def __init__(self, credentials: Any, name: str) -> None:
        self._credentials, self._name = credentials, name
        self._last: ReadOnlyCredentials | None = None

    def __getattr__(self, attribute: str) -> Any:
        return getattr(self._credentials, attribute)

    def get_frozen_credentials(self) -> ReadOnlyCredentials:
        """Return the keys to sign with. botocore would give valid keys up 10 minutes early if a renewal fails."""
        with _naming(self._name):
            try:
                keys: ReadOnlyCredentials = self._credentials.get_frozen_credentials()
            except Exception:
                if self._last is None or self._credentials.refresh_needed(0):
                    raise
                return self._last
        self._last = keys
        return keys

    def expiring(self, sleep: Callable[[timedelta], None]) -> Expiring | None:
        """Return what is known of an end that may be near. None: there is none, or a renewal moves it."""
        end = self._end()
        if end is None:
            return Expiring(self._name, None) if self.get_frozen_credentials().token else None
        left = end - SystemClock().wall()
        if left >= RENEWED_WITHIN:
            return None
        sleep(timedelta(seconds=1))  # providers state whole seconds
        return None if (self._end() or end) > end else Expiring(self._name, left)

    def _end(self) -> datetime | None:
        self.get_frozen_credentials()
        return getattr(self._credentials, "_expiry_time", None)  # botocore has no public name for it


@contextmanager
def _naming(name: str) -> Iterator[None]:
    try:
        yield
    except Exception as error:
        is_prompt = isinstance(error, EOFError)
        cause = "the profile needs an MFA code, and none was typed" if is_prompt else str(error)
        raise BadCredentials(name=name, cause=cause) from error
