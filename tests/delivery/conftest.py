"""The fixture of the pages that are typed in a fresh checkout."""

from tests.delivery.user import user

__all__ = ["user"]
