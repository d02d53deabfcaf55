"""Normalises the responses of a v2 proxy so that they can be compared."""

import re

_NUMBERS = re.compile(rb'(X-Etcd-Index: |X-Raft-Index: |"(?:modified|created)?[iI]ndex":)\d+')
_DATE = re.compile(rb"Date: [^\r]*")


def shown(response: bytes) -> list[bytes]:
    """Return the lines of a response without the values that vary over time.

    Headers are sorted, because Go orders its own headers differently from forwarded ones. Chunks
    are joined, because their boundaries have no meaning.
    """
    plain = _DATE.sub(b"Date: now", _NUMBERS.sub(rb"\g<1>0", response))
    head, _, body = plain.partition(b"\r\n\r\n")
    if b"Transfer-Encoding: chunked" in head:
        body = re.sub(rb"(?:^|\r\n)[0-9a-f]+\r\n", b"", body)
    return [*sorted(head.split(b"\r\n")), body]
