"""Wraps botocore's credentials, for three purposes.

- Every failure of a provider becomes `BadCredentials`. A provider may raise anything: RuntimeError for expired keys,
  OSError for a missing `credential_process`, or an error of STS that would look like the answer to the request that was
  being signed.
- Keys that AWS refuses are replaced, if their provider has new ones.
- A command can ask whether the credentials are about to expire.
"""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from datetime import datetime, timedelta
from math import inf
from threading import Lock
from time import perf_counter
from typing import Any

from botocore.credentials import ReadOnlyCredentials, create_credential_resolver

from agent.aws.errors import DENIED, LOCAL_FAULTS, BadCredentials
from agent.aws.trust import TrustingSession
from agent.model.aws.credentials import Expiring
from agent.system.clock import SystemClock

RENEWED_WITHIN = timedelta(minutes=15)
"""Within this time before their expiry, a provider that renews credentials answers with new ones."""

RENEWED_LATE_WITHIN = timedelta(minutes=5)
"""`aws login` and an instance's role may answer with the old credentials until this time before their expiry.

The credentials of `aws login` last only 15 minutes in all, so they are always within `RENEWED_WITHIN`.
"""

LATE_METHODS = ("login", "iam-role")
"""botocore's names for those two providers."""

ASKS_THE_CLI = re.compile(r"\bconfigure export-credentials\b(?:.*--profile[ =](\S+))?")
"""A `credential_process` that gets its credentials from the AWS CLI. The group is the profile that it names."""

RELOAD_EVERY = timedelta(seconds=15)
"""While AWS refuses requests, the provider is asked for other keys at most this often."""


class Session(TrustingSession):
    """A session whose credentials raise only BadCredentials."""

    _guarded: GuardedCredentials | None = None

    def get_credentials(self) -> Any:
        if self._guarded is None:
            name = f"the AWS credentials of profile {self.profile}" if self.profile else "the AWS credentials"
            with _as_bad_credentials(name):
                plain = super().get_credentials()
            self._guarded = None if plain is None else GuardedCredentials(plain, name, self._exports_a_login(plain))
        return self._guarded

    def _exports_a_login(self, credentials: Any) -> bool:
        """Return whether the credentials come from a profile of `aws login`, by way of the AWS CLI.

        The CLI passes on that login's credentials, so they are renewed just as late (`RENEWED_LATE_WITHIN`).
        """
        if credentials.method != "custom-process":
            return False
        asks = ASKS_THE_CLI.search(self.get_scoped_config().get("credential_process", ""))
        return asks is not None and "login_session" in self.full_config["profiles"].get(asks[1] or "default", {})

    def retry_with_new_keys(self, response: Any, attempts: int, **_: object) -> int | None:
        """Handle botocore's event `needs-retry`: return a delay of 0 to repeat the request, or else None.

        A request is repeated once if AWS refused the keys, and their provider has others. botocore alone would keep
        keys until shortly before their expiry, and those of a file for ever. A refused request had no effect, so a
        write can be repeated too.
        """
        # `response` is None after a connection error, and otherwise the HTTP response and its parsed body.
        code = None if response is None else response[1].get("Error", {}).get("Code")
        # `DENIED` counts too, because a revoked session gets the same answer as a missing permission.
        if self._guarded is None or attempts > 1 or code not in LOCAL_FAULTS | DENIED:
            return None
        return 0 if self._guarded.reload(self._load) else None

    def _load(self, method: str) -> Any:
        """Return fresh credentials from the provider of this name, or None."""
        # Ask only the provider that gave the keys: another may have another identity. A new resolver has no cache.
        resolver = create_credential_resolver(self, region_name=self.get_config_variable("region"))
        return resolver.get_provider(method).load()


class GuardedCredentials:
    """Stands in for botocore's credentials, and passes all other attributes on to them. Thread-safe."""

    def __init__(self, credentials: Any, name: str, exports_a_login: bool = False) -> None:
        self._credentials = credentials
        self._name = name
        renews_late = exports_a_login or credentials.method in LATE_METHODS
        self._renewed_within = RENEWED_LATE_WITHIN if renews_late else RENEWED_WITHIN
        self._last: ReadOnlyCredentials | None = None  # the keys that were last returned for signing a request
        self._reloaded_at = -inf  # by `perf_counter`
        self._lock = Lock()  # guards `_reloaded_at`, so that only one thread asks the provider per `RELOAD_EVERY`

    def __getattr__(self, attribute: str) -> Any:
        return getattr(self._credentials, attribute)

    def get_frozen_credentials(self) -> ReadOnlyCredentials:
        """Return the keys to sign with. botocore calls this for each request, and it may renew the keys."""
        with _as_bad_credentials(self._name):
            try:
                keys: ReadOnlyCredentials = self._credentials.get_frozen_credentials()
            except Exception:
                # The renewal has failed. In the last 10 minutes before the expiry, botocore then raises, although the
                # old keys are still valid. Go on with those keys until they have expired.
                if self._last is None or self._credentials.refresh_needed(0):  # within 0 s: they have expired
                    raise
                return self._last
        self._last = keys
        return keys

    def reload(self, load: Callable[[str], Any]) -> bool:
        """Ask the provider for its present keys, and switch to them if they are new. Return whether they were.

        `load` takes the provider's name. The old keys also stay if the provider fails, or was asked only recently.
        """
        with self._lock:
            if perf_counter() - self._reloaded_at < RELOAD_EVERY.total_seconds():
                return False
            self._reloaded_at = perf_counter()

        with suppress(BadCredentials), _as_bad_credentials(self._name):
            fresh = load(self._credentials.method)
            if fresh is not None and fresh.get_frozen_credentials() != self._last:
                self._credentials = fresh
                return True
        return False

    def expiring(self, sleep: Callable[[timedelta], None]) -> Expiring | None:
        """Return an Expiring if the credentials may expire soon, or None if they last or renew themselves.

        A renewal is tested by trying it, so this may call `sleep` for one second.
        """
        expiry = self._expiry()
        if expiry is None:
            # Keys with a session token are temporary, even if they do not say when they expire.
            return Expiring(self._name, None) if self.get_frozen_credentials().token else None

        remaining = expiry - SystemClock().wall()
        if remaining >= self._renewed_within:
            return None

        # A renewal is due, so ask again and see whether the expiry moves.
        # Providers state whole seconds, so within the same second even new credentials would show the same expiry.
        sleep(timedelta(seconds=1))
        # botocore renews a role of up to 20 minutes only in its last 5, and has no public way to ask for that sooner.
        self._credentials._advisory_refresh_timeout = self._renewed_within.total_seconds()  # noqa: SLF001
        return None if (self._expiry() or expiry) > expiry else Expiring(self._name, remaining)

    def _expiry(self) -> datetime | None:
        """Return when the credentials expire, or None if they do not say."""
        self.get_frozen_credentials()  # this renews them, if that is due
        return getattr(self._credentials, "_expiry_time", None)  # botocore has no public name for it


@contextmanager
def _as_bad_credentials(name: str) -> Iterator[None]:
    """Raise every exception of the block as BadCredentials. `name` says which credentials they are."""
    try:
        yield
    except Exception as error:
        is_prompt = isinstance(error, EOFError)
        cause = "the profile needs an MFA code, and none was typed" if is_prompt else str(error)
        raise BadCredentials(name=name, cause=cause) from error
