"""Makes new password hashes cheap. At the default cost, each hash and each check takes 60 ms.

The v2 API has no flag for the cost. Forked members follow the process that starts them, so
benchmarks and scripts outside pytest keep the real cost.
"""

import bcrypt

_DEFAULT_COST = 10
_LOWEST_COST = 4
_REAL_GENSALT = bcrypt.gensalt


def gensalt(rounds: int = 12, prefix: bytes = b"2b") -> bytes:
    """Replace `bcrypt.gensalt`. Costs other than etcd's default are kept."""
    return _REAL_GENSALT(_LOWEST_COST if rounds == _DEFAULT_COST else rounds, prefix)


def install(*, is_cheap: bool) -> None:
    """Choose the cost of new hashes in this process."""
    bcrypt.gensalt = gensalt if is_cheap else _REAL_GENSALT


def is_installed() -> bool:
    """Return whether new hashes are cheap in this process."""
    return bcrypt.gensalt is gensalt
