"""Caches the lookups that moto repeats. Only for a process whose job is to serve moto.

The names are internal to moto and botocore. If a release lacks one, moto runs without that cache.
"""

from contextlib import suppress
from functools import cache
from pkgutil import resolve_name

LOOKUPS = (
    # moto opens many sessions to list regions, and the loader of each one parses botocore's data files again.
    ("botocore.session", "create_loader"),
    # Each request to EC2 inspects hundreds of methods. So add methods to a response class before its first request.
    ("moto.core.responses", "method_names_from_class"),
    # Each request lists moto's package folder, under one lock.
    ("moto.moto_server.werkzeug_app:DomainDispatcherApplication", "get_backend_for_host"),
)


def install(lookups: tuple[tuple[str, str], ...] = LOOKUPS) -> None:
    """Put a cache around each function. Call this before moto is imported, because its imports open sessions."""
    for place, name in lookups:
        with suppress(ImportError, AttributeError):
            owner = resolve_name(place)
            setattr(owner, name, cache(getattr(owner, name)))
