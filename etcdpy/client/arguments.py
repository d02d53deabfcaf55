"""Validates and converts the arguments of the clients' methods.

Each function raises TypeError or ValueError with the argument's name. A message never contains a
value that could be secret.
"""

import math
from typing import Final

from etcdpy.pb.interval import NO_END, prefix_end

_INT64_MAX: Final = 2**63 - 1
_FIRST_KEY: Final = b"\0"


def to_bytes(value: object, name: str) -> bytes:
    """Return bytes unchanged, and a string as UTF-8."""
    if isinstance(value, str):
        try:
            return value.encode()
        except UnicodeEncodeError:
            raise ValueError(f"{name} cannot be encoded as UTF-8; pass it as bytes") from None
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value)
    raise TypeError(
        f"{name} must be str or bytes, not {type(value).__name__};"
        " convert it first, for example with str() or json.dumps()"
    )


def to_key(key: object, name: str = "key") -> bytes:
    """Return a key, which must not be empty."""
    if data := to_bytes(key, name):
        return data
    raise ValueError(f"{name} must not be empty")


def to_prefix_range(prefix: object) -> tuple[bytes, bytes]:
    """Return the `key` and `range_end` for a prefix. The empty prefix selects all keys."""
    data = to_bytes(prefix, "prefix")
    return data or _FIRST_KEY, prefix_end(data)


def to_range(start: object, end: object) -> tuple[bytes, bytes]:
    """Return the `key` and `range_end` for [start, end), where an end of None is unlimited."""
    low = to_bytes(start, "start") or _FIRST_KEY
    if end is None:
        return low, NO_END
    high = to_bytes(end, "end")
    if high in (b"", NO_END):  # etcd would read these as "only start" and "no end"
        raise ValueError(f"end must not be {end!r}; pass None for a range without an end")
    if high < low:
        raise ValueError(f"end ({end!r}) must not sort before start ({start!r})")
    return low, high


def to_int(value: object, name: str, minimum: int = -_INT64_MAX - 1) -> int:
    """Return an integer that fits etcd's 64 bits."""
    if not isinstance(value, int) or isinstance(value, bool):
        raise TypeError(f"{name} must be an int, not {type(value).__name__}")
    if value < minimum:
        raise ValueError(f"{name} must be at least {minimum}, not {value}")
    if value > _INT64_MAX:
        raise ValueError(f"{name} must be less than 2**63, not {value}")
    return value


def to_positive(value: object, name: str) -> int:
    """Return an optional revision or limit as etcd expects it, with 0 for None."""
    return 0 if value is None else to_int(value, name, 1)


def to_lease_id(lease: object) -> int:
    """Return the ID of a lease that is given as an object or an ID, or 0 for None."""
    if lease is None:
        return 0
    lease_id = getattr(lease, "id", lease)
    if not isinstance(lease_id, int):
        raise TypeError(
            f"lease must be a lease from client.lease() or its ID, not {type(lease).__name__}"
        )
    return to_int(lease_id, "lease")


def to_seconds(value: object, name: str) -> float:
    """Return a duration that is not negative; it may be infinite."""
    if not isinstance(value, (int, float)) or isinstance(value, bool):
        raise TypeError(f"{name} must be a number of seconds, not {type(value).__name__}")
    if not value >= 0:  # also rejects NaN
        raise ValueError(f"{name} must be zero or more seconds, not {value}")
    return float(value)


def to_timeout_s(timeout: object, default_s: float | None) -> float | None:
    """Return the time limit of a call, or None if it has none."""
    if timeout is None:
        return default_s
    if not (timeout_s := to_seconds(timeout, "timeout")):
        raise ValueError("timeout must be more than 0 seconds; pass math.inf for no limit")
    return None if timeout_s == math.inf else timeout_s
