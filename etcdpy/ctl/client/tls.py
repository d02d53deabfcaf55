"""The TLS context of a command, made of the files that its flags name."""

import ssl

from etcdpy.ctl.errors import ArgumentsError
from etcdpy.tls.contexts import ClientTls
from etcdpy.tls.settings import TlsError, TlsSettings


def context_of(cert: str, key: str, cacert: str, *, is_trusting: bool) -> ssl.SSLContext:
    """Return it; `is_trusting` believes any server.  Raises: ArgumentsError."""
    settings = TlsSettings(cert, key, cacert, is_self_signed=is_trusting)
    try:
        return ClientTls(settings, is_blocking=True).context()
    except TlsError as error:
        raise ArgumentsError(str(error)) from error
