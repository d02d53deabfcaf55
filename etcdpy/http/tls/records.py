"""Encrypt and decrypt the data of a connection with pyOpenSSL, after its handshake.

Each pyOpenSSL call costs microseconds, and an exception costs more. A typical request and its
response are one record each, and together take two calls and raise no exception.
Source: RFC 8446 section 5.1 for the record header.
"""

import contextlib
import ssl
from typing import Final

from OpenSSL import SSL

from etcdpy.http.tls.engine import reason_of
from etcdpy.http.tls.transport import RECORD_BYTES_MAX

HEADER_BYTES: Final = 5
#: The most that the header and the encryption of any TLS version add to a record.
_OVERHEAD_BYTES_MAX: Final = HEADER_BYTES + 2048


def failure(reason: str) -> ssl.SSLError:
    """Return the error that `ssl` raises for a reason such as `BAD_RECORD_TYPE`."""
    error = ssl.SSLError(ssl.SSL_ERROR_SSL, f"tls: {reason.lower().replace('_', ' ')}")
    error.reason = reason
    return error


def record_end_offset(data: bytes, start: int) -> int:
    """Return where the record at `start` ends, or 0 if it is incomplete.

    If the header is invalid, return `len(data)`, so that OpenSSL receives the bytes and rejects
    them.
    """
    if len(data) < start + HEADER_BYTES:
        return 0
    # A header has the type, two bytes of version (the first is always 3), and the length.
    size = HEADER_BYTES + ((data[start + 3] << 8) | data[start + 4])
    if data[start + 1] != 3 or size > RECORD_BYTES_MAX + _OVERHEAD_BYTES_MAX:
        return len(data)
    return start + size if start + size <= len(data) else 0


def drain(connection: SSL.Connection, plain_bytes: int = RECORD_BYTES_MAX) -> bytes:
    """Return the bytes that OpenSSL has queued for the peer.

    `plain_bytes` is the expected size of their plaintext, which determines the buffer size.
    """
    size = plain_bytes + _OVERHEAD_BYTES_MAX
    output = b""
    try:
        while True:
            piece = connection.bio_read(size)
            output += piece
            if len(piece) < size:
                return output
    except SSL.WantReadError:
        return output


class Records:
    """The data of one connection. OpenSSL gets whole records only, and holds none between calls."""

    def __init__(self, connection: SSL.Connection) -> None:
        self.is_ended = False  # the other side has sent close_notify
        self._connection = connection
        self._partial = b""  # the start of a record
        self._failure = ""

    def decrypt(self, data: bytes) -> bytes:
        """Add received bytes, and return the plaintext of complete records. Raises:
        ssl.SSLError.
        """
        if self._failure:
            raise failure(self._failure)
        if self._partial:
            data = self._partial + data
        end = count = 0
        while following := record_end_offset(data, end):
            end = following
            count += 1
        self._partial = data[end:]
        pieces: list[bytes] = []
        try:
            if count and not self.is_ended:
                self._connection.bio_write(data[:end])
                for _ in range(count):  # each call returns one record
                    pieces.append(self._connection.recv(min(end, RECORD_BYTES_MAX)))
        except SSL.WantReadError:  # some records had no data, such as a key update
            pass
        except SSL.ZeroReturnError:
            self.is_ended = True
        except SSL.Error as error:
            self._failure = reason_of(error)
            raise failure(self._failure) from None
        return b"".join(pieces)

    def encrypt(self, data: bytes) -> bytes:
        """Return the records for all of `data`. Raises: ssl.SSLError."""
        records = []
        try:
            # Encrypt one record at a time, because OpenSSL's output buffer never shrinks.
            for at in range(0, len(data), RECORD_BYTES_MAX):
                size = self._connection.send(data[at : at + RECORD_BYTES_MAX])
                records.append(drain(self._connection, size))
        except SSL.Error as error:
            raise failure(reason_of(error)) from None
        return b"".join(records)

    def close(self) -> bytes:
        """Return the last record to send, close_notify."""
        with contextlib.suppress(SSL.Error):
            self._connection.shutdown()
        return drain(self._connection)
