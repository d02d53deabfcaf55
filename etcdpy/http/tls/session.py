"""A TLS connection that uses `engine` and has the interface of `ssl.SSLObject`.

Nothing can be read or written before the engine has verified the other side's chain.
"""

import ssl
from collections.abc import Sequence

from OpenSSL import SSL

from etcdpy.base.go.addresses import is_ip
from etcdpy.http.tls.chains import Verified
from etcdpy.http.tls.engine import Engine, VerifyResult, der_of, reason_of
from etcdpy.http.tls.records import Records, drain, failure, record_end_offset
from etcdpy.http.tls.rejections import RejectionReason, rejection
from etcdpy.http.tls.transport import RECORD_BYTES_MAX


class Session:
    """Has the methods of `ssl.SSLObject` that event loops call; they raise the errors of `ssl`."""

    def __init__(
        self,
        engine: Engine,
        incoming: ssl.MemoryBIO,
        outgoing: ssl.MemoryBIO,
        host: str | None = None,
        protocols: Sequence[str] = (),
    ) -> None:
        """Start a session. A client verifies `host` and offers `protocols` by ALPN."""
        self._engine = engine
        self._incoming = incoming
        self._outgoing = outgoing
        self._host = host
        self._verify_result = VerifyResult()
        connection = SSL.Connection(engine.context)
        connection.set_app_data(self._verify_result)
        self._connection: SSL.Connection | None = connection  # until the handshake has ended
        self._records: Records | None = None  # set after a successful handshake
        self._verified: Verified | None = None
        self._unread = b""  # received during the handshake, and not given to OpenSSL
        self._plain = b""  # decrypted, and not returned yet
        self._is_closed = False  # we have sent close_notify
        self._protocol = ""
        self._cipher: tuple[str | None, str | None, int | None] = (None, None, None)
        if engine.verifier.is_server:
            connection.set_accept_state()
            return
        connection.set_connect_state()
        if host and not is_ip(host):
            connection.set_tlsext_host_name(host.removesuffix(".").encode())
        if protocols:
            connection.set_alpn_protos([protocol.encode() for protocol in protocols])

    @property
    def verified(self) -> Verified:
        """The other side's certificates, after a successful handshake."""
        assert self._verified is not None
        return self._verified

    def do_handshake(self) -> None:
        """Continue the handshake, and verify the other side's certificates at its end."""
        connection = self._connection
        if connection is None:
            self._established()
            return
        self._unread += self._incoming.read()
        # Feed one record at a time, so that OpenSSL receives no record that follows the handshake.
        while not self._step(connection):
            end = record_end_offset(self._unread, 0)
            if not end:
                raise ssl.SSLWantReadError(ssl.SSL_ERROR_WANT_READ)
            connection.bio_write(self._unread[:end])
            self._unread = self._unread[end:]
        self._connection = None
        self._finish(connection)

    def _step(self, connection: SSL.Connection) -> bool:
        """Let OpenSSL handle what it was given; return whether the handshake is complete."""
        try:
            connection.do_handshake()
        except SSL.WantReadError:
            self._outgoing.write(drain(connection))
            return False
        except SSL.Error as error:
            self._connection = None
            reason = reason_of(error)
            code = self._verify_result.verify_code
            self._outgoing.write(drain(connection))  # the alert
            raise (rejection(code) if code else failure(reason)) from None
        return True

    def _finish(self, connection: SSL.Connection) -> None:
        """Verify the other side, and only then send our last messages of the handshake."""
        leaf = connection.get_peer_certificate()
        if leaf is None:
            raise rejection(RejectionReason.MALFORMED, "no certificate was presented")
        # OpenSSL lists the leaf in a server's chain, but not in a client's.
        shown = [leaf, *(connection.get_peer_cert_chain() or [])]
        presented = tuple(dict.fromkeys(der_of(certificate) for certificate in shown))
        self._verified = self._engine.verifier.verify(presented, self._host)
        self._outgoing.write(drain(connection))
        self._records = Records(connection)
        self._protocol = connection.get_alpn_proto_negotiated().decode()
        version = connection.get_cipher_version()
        self._cipher = connection.get_cipher_name(), version, connection.get_cipher_bits()

    def _established(self) -> Records:
        if self._records is None:
            raise failure("HANDSHAKE_NOT_COMPLETE")
        return self._records

    def read(self, size: int, buffer: bytearray | memoryview | None = None) -> bytes | int:
        """Return up to `size` decrypted bytes, or their number if they go into `buffer`."""
        plain = self._plain
        if not plain:
            records = self._records or self._established()
            plain = records.decrypt(self._unread + self._incoming.read())
            self._unread = b""
            if not plain and not records.is_ended:
                raise ssl.SSLWantReadError(ssl.SSL_ERROR_WANT_READ)
        if len(plain) > size:
            self._plain = plain[size:]
            plain = plain[:size]
        else:
            self._plain = b""
        if buffer is None:
            return plain
        buffer[: len(plain)] = plain
        return len(plain)

    def pending(self) -> int:
        """Return a number above zero if `read` may return something without further input."""
        records = self._records
        if records is None:
            return 0
        return 1 if self._plain or self._unread or records.is_ended else 0

    def write(self, data: bytes | bytearray | memoryview) -> int:
        """Encrypt all of `data`, and return its length."""
        if self._is_closed:
            raise failure("PROTOCOL_IS_SHUTDOWN")
        plain = data if isinstance(data, bytes) else bytes(data)
        if plain:
            self._outgoing.write((self._records or self._established()).encrypt(plain))
        return len(plain)

    def unwrap(self) -> None:
        """Send close_notify. Raises: ssl.SSLWantReadError until the other side has sent one."""
        if not self._is_closed:
            self._is_closed = True
            self._outgoing.write(self._established().close())
        while self.read(RECORD_BYTES_MAX):
            pass

    def selected_alpn_protocol(self) -> str | None:
        """Return the protocol that was agreed by ALPN."""
        return self._protocol or None

    def cipher(self) -> tuple[str | None, str | None, int | None]:
        """Return the name, the protocol version and the key size of the cipher in use."""
        return self._cipher

    def getpeercert(self) -> None:
        """Return nothing: event loops only store the result, and `verified` has the chain."""

    def compression(self) -> None:
        """Return nothing, because compression is disabled."""
