"""Recognizes the keys of v3's locks and elections, which imports and restores leave alone."""

from typing import Final

#: A smaller lease ID, which a client has chosen, may equal a key's name by chance.
_UNLIKELY_NAME_MIN: Final = 1 << 16


def is_lock_key(key: bytes, lease: int, *, is_empty: bool) -> bool:
    """Return whether a v3 key is that of a lock or an election. `is_empty` describes its value."""
    if not lease or not key.endswith(b"/%x" % lease):
        return False
    return is_empty or lease >= _UNLIKELY_NAME_MIN
