"""Rejects a read from curl or wget that has misspelt a parameter.

etcd ignores the parameter, so the read succeeds without the keys or the changes that it was meant
to get. Other unknown names pass, because scripts add some, such as `_=123` to bypass a cache.
"""

from typing import Final

from etcdpy.base.error_texts import INVALID_FIELD
from etcdpy.base.errors import EtcdError
from etcdpy.server.settings.typos import is_near
from etcdpy.server.v2.mistakes import KNOWN, MISSPELT, NAME_SHOWN_BYTES_MAX

#: The parameters that a read would miss. Without `quorum`, it still gets the latest value.
PARAMETERS: Final = (
    b"recursive",
    b"sorted",
    b"wait",
    b"waitIndex",
    b"stream",
    b"after",
    b"hidden",
    b"heartbeat",
)
_CORRECT: Final = KNOWN.union(PARAMETERS)
#: What Consul, Kubernetes and etcd's client libraries call them, in lower case.
_SYNONYMS: Final = {b"recurse": b"recursive", b"sort": b"sorted", b"watch": b"wait"}
_INDEX_SYNONYMS: Final = (b"index", b"afterindex")


def check_spelling(fields: dict[bytes, bytes], is_wait: bool) -> None:
    """Reject a name that stands for a parameter which the read lacks. Raises: EtcdError."""
    for name in fields:
        if name in _CORRECT or len(name) > NAME_SHOWN_BYTES_MAX:
            continue
        meant = _find_meant(name.lower(), is_wait)
        if meant and meant not in fields:
            raise EtcdError(INVALID_FIELD, MISSPELT % (name, meant))


def _find_meant(name: bytes, is_wait: bool) -> bytes:
    """Return the parameter that an unknown name in lower case was evidently meant as, or b""."""
    if name in _INDEX_SYNONYMS:
        return b"waitIndex" if is_wait else b"after"
    for parameter in PARAMETERS:
        if is_near(name.decode("latin-1"), parameter.decode()):
            return parameter
    return _SYNONYMS.get(name, b"")
