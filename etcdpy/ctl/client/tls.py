"""The TLS context of a command, made of the files that its flags name."""

import ssl

from etcdpy.ctl.errors import ArgumentsError
from etcdpy.tls.contexts import ClientTls
from etcdpy.tls.settings import TlsError, TlsSettings


def make_tls_context(
    cert: str, key: str, cacert: str, *, skips_verification: bool
) -> ssl.SSLContext:
    """Return it; `skips_verification` believes any server.  Raises: ArgumentsError."""
    settings = TlsSettings(cert, key, cacert, is_self_signed=skips_verification)
    try:
        return ClientTls(settings, is_blocking=True).context()
    except TlsError as error:
        raise ArgumentsError(str(error)) from error
