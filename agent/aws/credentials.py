"""Gives every failure of botocore's credential providers one type, replaces refused keys, and finds when they end.

A provider may raise anything: RuntimeError for expired keys, OSError for a missing `credential_process`, or an error
of STS that would look like the answer to the request that was being signed.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import datetime, timedelta
from math import inf
from threading import Lock
from time import perf_counter
from typing import Any

import botocore.session
from botocore.credentials import ReadOnlyCredentials, create_credential_resolver

from agent.aws.errors import DENIED, LOCAL_FAULTS, BadCredentials
from agent.model.aws.credentials import Expiring
from agent.system.clock import SystemClock

RENEWED_WITHIN = timedelta(minutes=15)
"""This close to their end, botocore asks the provider for new credentials at each use."""

RENEWED_LATE_WITHIN = timedelta(minutes=5)
"""`aws login` and an instance's role may answer with the old credentials until then. A login's last only 15 minutes."""

LATE_METHODS = ("login", "iam-role")
ASKS_THE_CLI = re.compile(r"\bconfigure export-credentials\b(?:.*--profile[ =](\S+))?")

RELOAD_EVERY = timedelta(seconds=15)
"""While AWS refuses requests, the provider is asked for other keys at most this often."""


class Session(botocore.session.Session):
    """A session whose credentials raise only BadCredentials."""

    _guarded: GuardedCredentials | None = None

    def get_credentials(self) -> Any:
        if self._guarded is None:
            name = f"the AWS credentials of profile {self.profile}" if self.profile else "the AWS credentials"
            with _naming(name):
                found = super().get_credentials()
            self._guarded = None if found is None else GuardedCredentials(found, name, self._exports_a_login(found))
        return self._guarded

    def _exports_a_login(self, credentials: Any) -> bool:
        """Return whether the credentials come from a profile of `aws login`, by way of the AWS CLI."""
        if credentials.method != "custom-process":
            return False
        asks = ASKS_THE_CLI.search(self.get_scoped_config().get("credential_process", ""))
        return asks is not None and "login_session" in self.full_config["profiles"].get(asks[1] or "default", {})

    def retry_with_new_keys(self, response: Any, attempts: int, **_: object) -> int | None:
        """Handle botocore's `needs-retry`: return a delay of 0 if AWS refused the keys, and their provider has others.

        botocore keeps keys until shortly before their end, and those of a file for ever. A revoked session gets the
        same answer as a missing permission. A refused request had no effect, so a write can be repeated too.
        """
        code = None if response is None else response[1].get("Error", {}).get("Code")
        if self._guarded is None or attempts > 1 or code not in LOCAL_FAULTS | DENIED:
            return None
        return 0 if self._guarded.reload(self._load) else None

    def _load(self, method: str) -> Any:
        """Ask only the provider that gave the keys: another may have another identity. A new resolver has no cache."""
        resolver = create_credential_resolver(self, region_name=self.get_config_variable("region"))
        return resolver.get_provider(method).load()


class GuardedCredentials:
    """Stands in for botocore's credentials. Thread-safe."""

    def __init__(self, credentials: Any, name: str, exports_a_login: bool = False) -> None:
        self._credentials = credentials
        self._name = name
        renews_late = exports_a_login or credentials.method in LATE_METHODS
        self._renewed_within = RENEWED_LATE_WITHIN if renews_late else RENEWED_WITHIN
        self._last: ReadOnlyCredentials | None = None
        self._reloaded_at = -inf
        self._lock = Lock()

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

    def reload(self, load: Callable[[str], Any]) -> bool:
        """Take the provider's present keys, and return whether they are new. If it has none, the old ones stay."""
        with self._lock:
            if perf_counter() - self._reloaded_at < RELOAD_EVERY.total_seconds():
                return False
            self._reloaded_at = perf_counter()
        with suppress(BadCredentials), _naming(self._name):
            found = load(self._credentials.method)
            if found is not None and found.get_frozen_credentials() != self._last:
                self._credentials = found
                return True
        return False

    def expiring(self, sleep: Callable[[timedelta], None]) -> Expiring | None:
        """Return what is known of an end that may be near. None: there is none, or a renewal moves it."""
        end = self._end()
        if end is None:
            return Expiring(self._name, None) if self.get_frozen_credentials().token else None
        left = end - SystemClock().wall()
        if left >= self._renewed_within:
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
