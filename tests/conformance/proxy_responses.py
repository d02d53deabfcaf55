"""Normalises the responses of a v2 proxy so that they can be compared."""

import re

_NUMBERS = re.compile(rb'(X-Etcd-Index: |X-Raft-Index: |"(?:modified|created)?[iI]ndex":)\d+')
_DATE = re.compile(rb"Date: [^\r]*")


def shown(answer: bytes) -> list[bytes]:
    """Return the lines of an answer without what differs from moment to moment.

    Header lines are sorted: Go writes its own ones in another order than those it is given.  Chunks
    are joined, since where they begin is no part of an answer.
    """
    plain = _DATE.sub(b"Date: now", _NUMBERS.sub(rb"\g<1>0", answer))
    head, _, body = plain.partition(b"\r\n\r\n")
    if b"Transfer-Encoding: chunked" in head:
        body = re.sub(rb"(?:^|\r\n)[0-9a-f]+\r\n", b"", body)
    return [*sorted(head.split(b"\r\n")), body]
