"""TLS connections whose certificates are verified by Go's rules.

Python's `ssl` has no verification callback, so a certificate that OpenSSL rejects ends the
handshake.  Connections that verify the other side therefore run on pyOpenSSL, behind the interface
of `ssl.SSLObject` that event loops use.  OpenSSL still proves that the other side has the key.
Rules for changing this module: a handshake succeeds only after `TrustStore.verify` has accepted
the chain, whatever the callback returned; sessions are never resumed, so each one is verified.
Source: SSL_CTX_set_verify(3), RFC 8446 section 5.1.
"""

import contextlib
import logging
import socket
import ssl
import time
from collections.abc import Sequence
from functools import partial

from OpenSSL import SSL, crypto

from etcdpy.base.addresses import is_ip
from etcdpy.tls.certificates import find_host_mismatch
from etcdpy.tls.chains import TrustStore, Verified
from etcdpy.tls.farewells import send_alert
from etcdpy.tls.settings import TlsError, TlsSettings
from etcdpy.tls.signatures import is_signed_by
from etcdpy.tls.verdicts import DISPUTED, NO_ISSUER, Verdict, rejection
from etcdpy.tls.x509 import Usage, parse_certificate

log = logging.getLogger("etcdpy.embed")

#: The largest plaintext of a TLS record, and what its encryption may add.
RECORD_BYTES_MAX = 16 * 1024
_OVERHEAD_BYTES_MAX = 2048
_HEADER_BYTES = 5
#: OpenSSL's SSL_MODE_ENABLE_PARTIAL_WRITE, for which pyOpenSSL has no name.
_PARTIAL_WRITE = 1


class Engine:
    """The pyOpenSSL context for one set of files."""

    def __init__(
        self,
        model: ssl.SSLContext,
        settings: TlsSettings,
        authorities: Sequence[bytes],
        protocols: Sequence[str] = (),
    ) -> None:
        """Take side, versions and ciphers from `model`; a server offers `protocols` by ALPN.

        Raises: TlsError.
        """
        is_server = model.protocol == ssl.PROTOCOL_TLS_SERVER
        self.context = context = SSL.Context(SSL.TLS_METHOD)
        context.set_min_proto_version(model.minimum_version)
        context.set_max_proto_version(max(model.maximum_version, 0))  # 0 is the newest
        ciphers = [each["name"] for each in model.get_ciphers() if each["protocol"] != "TLSv1.3"]
        context.set_cipher_list(":".join([*ciphers, "@SECLEVEL=2"]).encode())
        context.set_options(
            SSL.OP_NO_RENEGOTIATION
            | SSL.OP_NO_COMPRESSION
            | SSL.OP_NO_TICKET
            | SSL.OP_CIPHER_SERVER_PREFERENCE
        )
        context.set_session_cache_mode(SSL.SESS_CACHE_OFF)
        context.clear_mode(_PARTIAL_WRITE)
        context.set_mode(SSL.MODE_RELEASE_BUFFERS)
        if not settings.is_empty:
            _load_pair(context, settings)
        self.store = _load_roots(context, settings, authorities, is_server=is_server)
        mode = SSL.VERIFY_PEER | SSL.VERIFY_FAIL_IF_NO_PEER_CERT
        context.set_verify(mode, partial(_may_continue, self.store))
        if is_server:
            offered = [protocol.encode() for protocol in protocols]
            context.set_alpn_select_callback(partial(_select_protocol, offered))

    def verify(self, presented: tuple[bytes, ...], host: str | None) -> Verified:
        """Verify a chain, and for a client that it is for `host`.  Raises: ssl.SSLError."""
        verified = self.store.verify(presented, time.time())
        if self.store.usage is Usage.SERVER:
            mismatch = find_host_mismatch(verified.chain[0].names, host or "")
            if mismatch:
                code = Verdict.OTHER_ADDRESS if is_ip(host or "") else Verdict.OTHER_HOST
                raise rejection(code, mismatch.removeprefix("x509: "))
        return verified


def _load_pair(context: SSL.Context, settings: TlsSettings) -> None:
    """Raises: TlsError if the files were replaced since `ssl` has checked them."""
    try:
        context.use_certificate_chain_file(settings.cert_file)
        context.use_privatekey_file(settings.key_file)
        context.check_privatekey()
    except SSL.Error as error:
        files = f"{settings.cert_file}, {settings.key_file}"
        raise TlsError(
            f"tls: failed to parse certificate or key: {_reason_of(error)} ({files})"
        ) from error


def _load_roots(
    context: SSL.Context, settings: TlsSettings, authorities: Sequence[bytes], *, is_server: bool
) -> TrustStore:
    """Give the trusted certificates to OpenSSL, and return them as a store of our own."""
    store = context.get_cert_store()
    assert store is not None
    store.set_flags(crypto.X509StoreFlags.PARTIAL_CHAIN)
    roots = []
    for der in authorities:
        try:
            root = parse_certificate(der)
            store.add_cert(crypto.load_certificate(crypto.FILETYPE_ASN1, der))
        except (ValueError, crypto.Error):
            if settings.trusted_ca_file:
                log.warning("ignoring a malformed certificate in %s", settings.trusted_ca_file)
        else:
            roots.append(root)
    return TrustStore(roots, Usage.CLIENT if is_server else Usage.SERVER)


def _select_protocol(offered: list[bytes], _: SSL.Connection, wanted: list[bytes]) -> bytes:
    common = [protocol for protocol in offered if protocol in wanted]
    return common[0] if common else SSL.NO_OVERLAPPING_PROTOCOLS  # type: ignore[return-value]


def _may_continue(  # noqa: PLR0917 (pyOpenSSL chooses the parameters)
    store: TrustStore,
    connection: SSL.Connection,
    shown: crypto.X509,
    code: int,
    depth: int,
    ok: int,
) -> bool:
    """Return whether the handshake continues after OpenSSL has checked one certificate.

    Only a handshake that ends here sends the alert that names the cause.  So it ends here whenever
    this certificate is enough to know that Go would reject the chain too.
    """
    if ok or (code in DISPUTED and not _is_certain(store, _der_of(shown), code, depth)):
        return True
    connection.set_app_data(code)
    return False


def _is_certain(store: TrustStore, der: bytes, code: int, depth: int) -> bool:
    """Return whether an error of OpenSSL stands, whatever else the other side has presented."""
    try:
        certificate = parse_certificate(der)
    except ValueError:
        return True
    if code in (Verdict.EXPIRED, Verdict.NOT_YET_VALID):
        return depth == 0
    if code == Verdict.USAGE:
        return depth == 0 and not certificate.allows(store.usage)
    if code not in NO_ISSUER or store.knows(certificate):
        return False
    # OpenSSL overlooks a presented intermediate that has the name of the certificate it issued,
    # or that was signed again and so has another serial number.
    if certificate.issuer == certificate.subject:
        return is_signed_by(certificate, certificate)
    return certificate.issuer_of_issuer in (b"", certificate.issuer)


def _der_of(certificate: crypto.X509) -> bytes:
    return crypto.dump_certificate(crypto.FILETYPE_ASN1, certificate)


def _reason_of(error: SSL.Error) -> str:
    """Return OpenSSL's last reason for an error, spelled as `ssl` spells it."""
    queue = error.args[0] if error.args else None
    text = queue[-1][2] if isinstance(queue, list) and queue else type(error).__name__
    return str(text).upper().replace(" ", "_")


class Session:
    """One end of a connection, with the methods of `ssl.SSLObject` that event loops call.

    They raise the errors of `ssl`.  `verified` is set when the handshake has succeeded.
    """

    verified: Verified

    def __init__(
        self,
        engine: Engine,
        incoming: ssl.MemoryBIO,
        outgoing: ssl.MemoryBIO,
        host: str | None = None,
        protocols: Sequence[str] = (),
    ) -> None:
        """A client verifies the server for `host`, and asks for `protocols` by ALPN."""
        self._engine = engine
        self._incoming = incoming
        self._outgoing = outgoing
        self._host = host
        self._connection = connection = SSL.Connection(engine.context)
        self._partial = b""  # the start of a record; after the handshake OpenSSL gets whole ones
        self._has_records = False  # OpenSSL may hold records that were not read yet
        self._plain = b""  # decrypted, and not returned yet
        self._is_ended = False  # the other side has sent close_notify
        self.route: socket.socket | None = None  # where the alert of a failed handshake is sent
        if engine.store.usage is Usage.CLIENT:
            connection.set_accept_state()
            return
        connection.set_connect_state()
        if host and not is_ip(host):
            connection.set_tlsext_host_name(host.removesuffix(".").encode())
        if protocols:
            connection.set_alpn_protos([protocol.encode() for protocol in protocols])

    def do_handshake(self) -> None:
        """Continue the handshake, and verify the other side's certificates at its end."""
        connection = self._connection
        self._feed(self._incoming.read())
        try:
            connection.do_handshake()
        except SSL.WantReadError:
            self._flush()
            raise ssl.SSLWantReadError(ssl.SSL_ERROR_WANT_READ) from None
        except SSL.Error as error:
            self._flush()
            send_alert(self.route, self._outgoing.read(), _reason_of(error))
            code = connection.get_app_data()
            raise (_translated(error) if code is None else rejection(code)) from None
        leaf = connection.get_peer_certificate()
        if leaf is None:
            raise rejection(Verdict.MALFORMED, "no certificate was presented")
        others = connection.get_peer_cert_chain() or []
        # OpenSSL lists the leaf in a server's chain, but not in a client's.
        presented = tuple(dict.fromkeys(map(_der_of, (leaf, *others))))
        self.verified = self._engine.verify(presented, self._host)
        self._flush()  # not earlier: it holds a client's certificate, or a server's Finished

    def read(self, size: int, buffer: bytearray | memoryview | None = None) -> bytes | int:
        """Return up to `size` decrypted bytes, or their number if they go into `buffer`."""
        plain = self._plain or self._decrypt()
        if len(plain) > size:
            plain, self._plain = plain[:size], plain[size:]
        else:
            self._plain = b""
        if buffer is None:
            return plain
        buffer[: len(plain)] = plain
        return len(plain)

    def _decrypt(self) -> bytes:
        """Return what has arrived; nothing once the other side has closed the connection."""
        data = self._incoming.read()
        size = len(data)
        # Most requests are one record.  Knowing that saves the read that would fail, which takes
        # as long as the decryption (`python -m benchmarks --only tls`).
        is_single = (
            size > _HEADER_BYTES
            and (data[3] << 8 | data[4]) + _HEADER_BYTES == size
            and not (self._partial or self._has_records)
        )
        pieces = []
        try:
            if is_single:
                self._connection.bio_write(data)
                return self._connection.recv(size)
            self._feed(data)
            while self._has_records:
                pieces.append(self._connection.recv(RECORD_BYTES_MAX))
        except SSL.WantReadError:
            self._has_records = False
        except SSL.ZeroReturnError:
            self._is_ended = True
        except SSL.Error as error:
            raise _translated(error) from None
        if pieces or self._is_ended:
            return b"".join(pieces)
        raise ssl.SSLWantReadError(ssl.SSL_ERROR_WANT_READ)

    def _feed(self, data: bytes) -> None:
        """Give OpenSSL the whole records, and whatever is no record, which it will reject."""
        data = self._partial + data
        end = 0
        while end + _HEADER_BYTES <= len(data):
            size = data[end + 3] << 8 | data[end + 4]
            if data[end + 1] != 3 or size > RECORD_BYTES_MAX + _OVERHEAD_BYTES_MAX:
                end = len(data)
            elif end + _HEADER_BYTES + size <= len(data):
                end += _HEADER_BYTES + size
            else:
                break
        self._partial = data[end:]
        if end:
            self._connection.bio_write(memoryview(data)[:end])
            self._has_records = True

    def pending(self) -> int:
        """Return a number above zero if `read` may return something without further input."""
        return len(self._plain) + self._has_records + self._is_ended

    def write(self, data: bytes) -> int:
        """Encrypt all of `data`, and return its length."""
        # In pieces, because OpenSSL's buffer never shrinks.
        size = len(data)
        try:
            if 0 < size <= RECORD_BYTES_MAX:
                self._connection.send(data)
                self._flush(size + _OVERHEAD_BYTES_MAX)
                return size
            for at in range(0, size, RECORD_BYTES_MAX):
                self._connection.send(memoryview(data)[at : at + RECORD_BYTES_MAX])
                self._flush()
        except SSL.Error as error:
            raise _translated(error) from None
        return size

    def _flush(self, size: int = RECORD_BYTES_MAX + _OVERHEAD_BYTES_MAX) -> None:
        """Move what OpenSSL has written to the event loop's buffer, `size` bytes at a time."""
        try:
            while self._outgoing.write(self._connection.bio_read(size)) == size:
                pass
        except SSL.WantReadError:
            return

    def unwrap(self) -> None:
        """Send close_notify.  Raises: ssl.SSLWantReadError until the other side has sent one."""
        try:
            if not self._connection.get_shutdown() & SSL.SENT_SHUTDOWN:
                self._connection.shutdown()
                self._flush()
        except SSL.Error as error:
            raise _translated(error) from None
        while self._decrypt():
            pass

    def say_goodbye(self) -> None:
        """Send close_notify at once, just before the connection is aborted."""
        with contextlib.suppress(ssl.SSLError):
            self.unwrap()
        send_alert(self.route, self._outgoing.read())

    def selected_alpn_protocol(self) -> str | None:
        """Return the protocol that was agreed by ALPN."""
        return self._connection.get_alpn_proto_negotiated().decode() or None

    def cipher(self) -> tuple[str | None, str | None, int | None]:
        """Return the name, the protocol version and the key size of the cipher in use."""
        connection = self._connection
        version = connection.get_cipher_version()
        return connection.get_cipher_name(), version, connection.get_cipher_bits()

    def getpeercert(self) -> None:
        """Return nothing: event loops only store the result, and `verified` has the chain."""

    def compression(self) -> None:
        """Return nothing, because compression is disabled."""


def _translated(error: SSL.Error) -> ssl.SSLError:
    """Return the error of `ssl` for one of pyOpenSSL."""
    reason = _reason_of(error)
    translated = ssl.SSLError(ssl.SSL_ERROR_SSL, f"tls: {reason.lower().replace('_', ' ')}")
    translated.reason = reason
    return translated
