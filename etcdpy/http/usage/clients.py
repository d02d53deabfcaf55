"""The identity under which requests are counted and limited."""

from typing import Final, NamedTuple

USER: Final = "user"
CERTIFICATE: Final = "certificate"
ADDRESS: Final = "address"

#: The address of all clients on unix sockets, as in etcd's log.
UNIX_ADDRESS: Final = "@"
#: A longer name is truncated, so that the tables' memory has a limit.
NAME_BYTES_MAX: Final = 256


class Client(NamedTuple):
    """An authenticated user, else a certificate's common name, else an IP address.

    `name` may contain any bytes, so escape it before showing it. `api` is set only for a user,
    because v2 and v3 have separate users.
    """

    kind: str
    name: bytes
    api: str = ""


def make_client(kind: str, name: bytes, api: str = "") -> Client:
    """Return the client of this kind and name, with the name truncated to `NAME_BYTES_MAX`."""
    return Client(kind, name[:NAME_BYTES_MAX], api)
