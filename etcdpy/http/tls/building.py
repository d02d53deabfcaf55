"""Builds the `ssl` contexts of servers and clients from their settings and files."""

import ssl
from functools import partial
from importlib.util import find_spec

from etcdpy.base.go.gotext import go_strings
from etcdpy.base.go.os_errors import describe_error
from etcdpy.http.tls.ciphers import limit_versions, to_openssl
from etcdpy.http.tls.pem import (
    decode_authorities,
    describe_certificate_error,
    describe_key_error,
    describe_no_authority,
    describe_pair_error,
    extract_ca_certificates,
)
from etcdpy.http.tls.reloading import read, read_system_authorities
from etcdpy.http.tls.settings import TlsError, TlsSettings
from etcdpy.http.tls.system_trust import directory_authorities, trust_directories
from etcdpy.http.tls.verifying import VerifyingContext

#: OpenSSL's X509_V_FLAG_POLICY_CHECK, for which `ssl` has no name. Go always checks policies.
_POLICY_CHECK = 0x80
#: The object identifier of the basic constraints extension, in DER.
_BASIC_CONSTRAINTS = bytes.fromhex("0603551d13")


def _check_pair(settings: TlsSettings) -> None:
    """Raise TlsError if the key pair is incomplete or the settings contradict each other."""
    if not settings.cert_file or not settings.key_file:
        raise TlsError(
            "KeyFile and CertFile must both be present"
            f"[key: {settings.key_file}, cert: {settings.cert_file}]"
        )
    if settings.allowed_cn and settings.allowed_hostname:
        raise TlsError(
            "AllowedCNs and AllowedHostnames are mutually exclusive"
            f" (cns={go_strings(settings.allowed_cn.split(','))},"
            f" hostnames={go_strings(settings.allowed_hostname.split(','))})"
        )


def server_context(settings: TlsSettings, protocols: list[str]) -> ssl.SSLContext:
    """Build a server context. Raises: TlsError."""
    _check_pair(settings)
    kind = VerifyingContext if settings.verifies_clients else ssl.SSLContext
    context = _create(kind, ssl.PROTOCOL_TLS_SERVER)
    context.set_alpn_protocols(protocols)
    if isinstance(context, VerifyingContext):
        _set_up_verifying(context, settings)
        context.load_verifier()
    else:
        _set_up(context, settings)
        context.num_tickets = 1  # as in Go; a second ticket would slow down each handshake
    return context


def client_context(settings: TlsSettings, *, is_blocking: bool = False) -> ssl.SSLContext:
    """Build a client context. Raises: TlsError."""
    if not settings.is_empty:
        _check_pair(settings)
    is_left_to_openssl = settings.is_self_signed or _is_left_to_openssl(settings)
    kind = ssl.SSLContext if is_left_to_openssl else VerifyingContext
    context = _create(kind, ssl.PROTOCOL_TLS_CLIENT)
    context.hostname_checks_common_name = False
    if settings.is_self_signed:
        _set_up(context, settings)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
        return context
    if not isinstance(context, VerifyingContext):
        _set_up_with_trust(context, settings)
        return context
    _set_up_verifying(context, settings)
    context.make_unverified = partial(client_context, settings._replace(is_self_signed=True))
    if not is_blocking:
        context.load_verifier()
    elif any(_BASIC_CONSTRAINTS not in authority for authority in context.load_authorities()):
        # Only in strict mode does OpenSSL reject a CA without basic constraints, and so leave the
        # decision to our verifier. For other CAs, that mode would cause many needless second
        # connections.
        context.verify_flags |= ssl.VERIFY_X509_STRICT
    return context


def _create(kind: type[ssl.SSLContext], protocol: int) -> ssl.SSLContext:
    """Create an empty context. Raises: TlsError if OpenSSL rejects its configuration file."""
    try:
        return kind(protocol)
    except ssl.SSLError as error:
        raise TlsError(describe_error(error)) from error


def _is_left_to_openssl(settings: TlsSettings) -> bool:
    """Return whether OpenSSL alone verifies the server, as after `pip install --no-deps`.

    Only our verifier enforces allowed names and revocation lists, so these always need it.
    """
    if settings.allowed_cn or settings.allowed_hostname or settings.crl_file:
        return False
    return not (find_spec("cryptography") and find_spec("OpenSSL"))


def _set_up(context: ssl.SSLContext, settings: TlsSettings) -> None:
    """Apply the settings that servers and clients share. Raises: TlsError."""
    limit_versions(context, settings.min_version, settings.max_version)
    context.options |= ssl.OP_NO_RENEGOTIATION  # as in Go; already the default in OpenSSL 3
    if settings.cipher_suites:
        ciphers = to_openssl(settings.cipher_suites)
        if ciphers:
            context.set_ciphers(ciphers)
        else:  # only TLS 1.3 suites are listed
            context.minimum_version = ssl.TLSVersion.TLSv1_3
    if settings.is_empty:
        return
    cert = settings.cert_file
    key = settings.key_file
    fault = describe_certificate_error(cert, read(cert)) or describe_key_error(key, read(key))
    if fault:
        raise TlsError(fault)
    try:
        context.load_cert_chain(cert, key, password=_no_password)
    except ssl.SSLError as error:
        raise TlsError(
            describe_pair_error(error.reason or describe_error(error), cert, key)
        ) from error
    except (OSError, ValueError) as error:
        raise TlsError(
            f"tls: failed to parse private key ({key}: {describe_error(error)})"
        ) from error


def _no_password() -> str:
    """Reject an encrypted key; otherwise OpenSSL would prompt for its password on the terminal."""
    raise ValueError("the key is encrypted")


def _set_up_verifying(context: VerifyingContext, settings: TlsSettings) -> None:
    """Set up a context that verifies the other side. Raises: TlsError."""
    content = _set_up_with_trust(context, settings)
    context.settings = settings
    context.configure = partial(_set_up_with_trust, settings=settings)
    context.load_authorities = partial(_authorities, content)


def _authorities(content: bytes) -> list[bytes]:
    """Return the certificates of a CA file as DER, or the system's if there is no file."""
    if content:
        return decode_authorities(content)
    system = decode_authorities(read_system_authorities())
    return list(dict.fromkeys(system + directory_authorities()))


def _set_up_with_trust(context: ssl.SSLContext, settings: TlsSettings) -> bytes:
    """Apply the settings, and trust the CAs in the configured file, or else the system's CAs.

    Returns the content of the file, if there is one. Raises: TlsError.
    """
    _set_up(context, settings)
    context.verify_mode = ssl.CERT_REQUIRED
    # As in Go, every certificate in the file is trusted, even if it is not a root.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN | _POLICY_CHECK
    path = settings.trusted_ca_file
    if not path:
        context.set_default_verify_paths()
        trust_directories(context)
        return b""
    content = read(path)
    authorities = extract_ca_certificates(content)
    if not authorities:
        raise TlsError(describe_no_authority(path, content))
    try:
        context.load_verify_locations(cadata=authorities)
    except (ssl.SSLError, ValueError) as error:
        raise TlsError(f"x509: malformed certificate in {path}") from error
    return content
