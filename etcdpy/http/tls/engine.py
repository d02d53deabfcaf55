"""The pyOpenSSL context of verified connections, for a Python in which `libssl` cannot be used.

It accepts the same certificates as `checked`, but it is slower, and its callbacks need memory that
is writable and executable. OpenSSL still proves that the other side has the key of its certificate.
Rules for changing this module: a handshake succeeds only after `Verifier.verify` has accepted
the chain, whatever the callback returned; sessions are never resumed, so each one is verified.
Source: SSL_CTX_set_verify(3).
"""

import contextlib
import ssl
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from OpenSSL import SSL, crypto

from etcdpy.http.tls.chains import TrustStore
from etcdpy.http.tls.rejections import NO_ISSUER, WEAKNESSES, RejectionReason
from etcdpy.http.tls.settings import TlsError, TlsSettings
from etcdpy.http.tls.signatures import is_signed_by
from etcdpy.http.tls.verifier import Verifier
from etcdpy.http.tls.x509 import parse_certificate

#: OpenSSL's SSL_MODE_ENABLE_PARTIAL_WRITE, for which pyOpenSSL has no name.
_PARTIAL_WRITE = 1


@dataclass(slots=True)
class VerifyResult:
    """What the verification callback records about a handshake, as the connection's app data."""

    verify_code: int = 0  # the verification error that ended the handshake


class Engine:
    """The pyOpenSSL context for one set of files."""

    def __init__(
        self,
        model: ssl.SSLContext,
        settings: TlsSettings,
        verifier: Verifier,
        protocols: Sequence[str] = (),
    ) -> None:
        """Copy the role, versions and ciphers from `model`; a server offers `protocols` by ALPN.

        Raises: TlsError.
        """
        self.verifier = verifier
        self.context = context = SSL.Context(SSL.TLS_METHOD)
        context.set_min_proto_version(model.minimum_version)
        context.set_max_proto_version(max(model.maximum_version, 0))  # 0 is the newest
        ciphers = [
            cipher["name"] for cipher in model.get_ciphers() if cipher["protocol"] != "TLSv1.3"
        ]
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
        _load_roots(context, verifier)
        mode = SSL.VERIFY_PEER | SSL.VERIFY_FAIL_IF_NO_PEER_CERT
        try:
            context.set_verify(mode, partial(_may_continue, verifier.store))
        except MemoryError as error:
            raise TlsError(
                "tls: cannot verify certificates while writable memory may not be executable (use a"
                " Python with a shared OpenSSL library, or set MemoryDenyWriteExecute=no)"
            ) from error
        if verifier.is_server:
            offered = [protocol.encode() for protocol in protocols]
            context.set_alpn_select_callback(partial(_select_protocol, offered))


def _load_pair(context: SSL.Context, settings: TlsSettings) -> None:
    """Raises: TlsError if the files were replaced since `ssl` has checked them."""
    try:
        context.use_certificate_chain_file(settings.cert_file)
        context.use_privatekey_file(settings.key_file)
        context.check_privatekey()
    except SSL.Error as error:
        files = f"{settings.cert_file}, {settings.key_file}"
        raise TlsError(
            f"tls: failed to parse certificate or key: {reason_of(error)} ({files})"
        ) from error


def _load_roots(context: SSL.Context, verifier: Verifier) -> None:
    """Give the trusted certificates to OpenSSL, which completes our own chain with them."""
    store = context.get_cert_store()
    assert store is not None
    store.set_flags(crypto.X509StoreFlags.PARTIAL_CHAIN)
    for root in verifier.roots:
        with contextlib.suppress(crypto.Error):
            store.add_cert(crypto.load_certificate(crypto.FILETYPE_ASN1, root.der))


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

    OpenSSL sends an alert that names the cause only if this callback fails the handshake. The
    callback therefore does so whenever this certificate alone shows that Go would reject the chain.
    """
    if ok or not _is_final_error(store, der_of(shown), code, depth):
        return True
    connection.get_app_data().verify_code = code
    return False


def _is_final_error(store: TrustStore, der: bytes, code: int, depth: int) -> bool:
    """Return whether an OpenSSL error is final, whatever else the other side has presented."""
    try:
        certificate = parse_certificate(der)
    except ValueError:
        return True
    if code in (RejectionReason.EXPIRED, RejectionReason.NOT_YET_VALID, *WEAKNESSES):
        return depth == 0
    if code == RejectionReason.USAGE:
        return depth == 0 and not certificate.allows(store.usage)
    if code not in NO_ISSUER or store.knows(certificate):
        return False
    # OpenSSL can miss a valid intermediate that Go would find: one with the same subject as the
    # certificate it issued, or one that was reissued with a new serial number. The error is final
    # only if neither case is possible.
    if certificate.issuer == certificate.subject:
        return is_signed_by(certificate, certificate)
    return certificate.issuer_of_issuer in (b"", certificate.issuer)


def der_of(certificate: crypto.X509) -> bytes:
    """Return the DER encoding of a certificate."""
    return crypto.dump_certificate(crypto.FILETYPE_ASN1, certificate)


def reason_of(error: SSL.Error) -> str:
    """Return OpenSSL's last reason for an error, spelled as `ssl` spells it."""
    queue = error.args[0] if error.args else None
    # Each entry of the error queue is a library, a function and a reason.
    text = queue[-1][2] if isinstance(queue, list) and queue else "unknown error"
    return str(text).upper().replace(" ", "_")
