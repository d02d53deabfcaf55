"""Builds the TLS context from the certificate files given in flags."""

import ssl

from etcdpy.cli.etcdctl.errors import ArgumentsError
from etcdpy.http.tls.building import client_context
from etcdpy.http.tls.settings import TlsError, TlsSettings


def make_tls_context(
    cert: str, key: str, cacert: str, *, skips_verification: bool
) -> ssl.SSLContext:
    """Return a client context; `skips_verification` accepts any server certificate.

    Raises: ArgumentsError if a file cannot be used.
    """
    settings = TlsSettings(cert, key, cacert, is_self_signed=skips_verification)
    try:
        # `ClientTls` is not used: it imports `logging` to reload files, which slows the start.
        return client_context(settings, is_blocking=True)
    except TlsError as error:
        raise ArgumentsError(str(error)) from error
