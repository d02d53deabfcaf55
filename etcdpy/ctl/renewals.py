"""Keeps a lease alive, for `lease keep-alive`, `lock` and `elect`."""

from collections.abc import Iterator
from typing import Final

from etcdpy.base.grpc_codes import Code
from etcdpy.ctl.connection import Client, error_of
from etcdpy.ctl.messages import LeaseAnswer, LeaseRequest

#: The codes with which a server rejects the caller; another attempt would be rejected too.
_AUTH_ERRORS: Final = (Code.INVALID_ARGUMENT, Code.PERMISSION_DENIED, Code.UNAUTHENTICATED)
#: How often in a row a stream is opened again with a new token.
_LOGINS_MAX: Final = 3


def renewals(client: Client, lease: int, *, reconnects: bool = True) -> Iterator[LeaseAnswer]:
    """Renew a lease each time that the next response is requested.

    An expired token is replaced.  With `reconnects`, so is a stream that was lost.
    Raises: CallError if the server rejects the caller, or the stream is lost and not replaced.
    """
    logins_count = 0
    while True:
        stream = client.open("Lease/LeaseKeepAlive")
        while True:
            stream.send(LeaseRequest(ID=lease).encode())
            data = stream.receive()
            if data is None:
                break
            logins_count = 0
            yield LeaseAnswer.read(data)
        status = stream.status
        if status is None:
            continue
        if logins_count < _LOGINS_MAX and client.expire_token(status):
            logins_count += 1
        elif status.code in _AUTH_ERRORS or not reconnects:
            raise error_of(status)
