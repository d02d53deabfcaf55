"""The values of an audit line's `reason`, which are the same for all APIs."""

from typing import Final

UNAUTHENTICATED: Final = b"unauthenticated"
PERMISSION_DENIED: Final = b"permission_denied"
RATE_LIMITED: Final = b"rate_limited"
QUOTA: Final = b"quota"
INVALID: Final = b"invalid"
PRECONDITION: Final = b"precondition"
UNAVAILABLE: Final = b"unavailable"
