"""The fixtures of the pages that are typed in a fresh checkout."""

from tests.delivery.user import provider, user, users_account

__all__ = ["provider", "user", "users_account"]
