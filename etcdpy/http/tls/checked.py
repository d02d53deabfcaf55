"""Connections of `ssl` whose certificates are checked by a `Verifier` instead of OpenSSL.

OpenSSL still proves that the other side has the key of its certificate. Rule for changing this
module: a handshake succeeds only if the verifier has accepted the chain, whatever OpenSSL reports.
"""

import ssl
from collections.abc import Sequence
from typing import Any, Final

from etcdpy.http.tls.chains import Verified
from etcdpy.http.tls.libssl import CHAIN_CHECK
from etcdpy.http.tls.rejections import RejectionReason, rejection
from etcdpy.http.tls.transport import RECORD_BYTES_MAX
from etcdpy.http.tls.verifier import Verifier

#: `read` calls this for every record, where `super()` and `min()` would double the overhead.
_read: Final = ssl.SSLObject.read


class CheckedObject(ssl.SSLObject):
    """One end of a connection."""

    verifier: Verifier
    #: The other side's certificates; set once the verifier has accepted them.
    verified: Verified
    _error: Exception | None = None

    def do_handshake(self) -> None:
        """Continue the handshake. Raises: ssl.SSLError."""
        token = CHAIN_CHECK.set(self._check)
        try:
            super().do_handshake()
        except ssl.SSLCertVerificationError as error:
            # No variable may hold our error: its traceback holds this frame, which makes a cycle.
            raise self._take_error(error.verify_code) from None
        finally:
            CHAIN_CHECK.reset(token)
        if not hasattr(self, "verified"):
            raise rejection(RejectionReason.MALFORMED, "no certificate was verified")

    def _take_error(self, code: int) -> Exception:
        ours, self._error = self._error, None
        if ours is None or getattr(ours, "verify_code", code) != code:
            return rejection(code)  # `libssl` found a better reason
        return ours

    def _check(self, presented: tuple[bytes, ...]) -> int:
        try:
            self.verified = self.verifier.verify(presented, self.server_hostname)
        except Exception as error:  # it cannot pass through OpenSSL, so `do_handshake` raises it
            self._error = error
            return getattr(error, "verify_code", RejectionReason.MALFORMED)
        return 0

    def read(self, len: int = 1024, buffer: Any = None) -> bytes:
        """Return decrypted bytes, or their number if they go into `buffer`.

        For a dialled connection, uvloop asks for 256 kB, which `ssl` would allocate with `mmap`
        each time, although a call never returns more than one record.
        """
        return _read(self, RECORD_BYTES_MAX if len > RECORD_BYTES_MAX else len, buffer)

    def getpeercert(self, binary_form: bool = False) -> Any:
        """Return the DER certificate, or None: event loops only store the decoded form."""
        return super().getpeercert(True) if binary_form else None


class CheckedContext(ssl.SSLContext):
    """A context that `Libssl.create_context` has created. Set `verifier` first."""

    sslobject_class = CheckedObject
    verifier: Verifier

    def open(
        self,
        incoming: ssl.MemoryBIO,
        outgoing: ssl.MemoryBIO,
        host: str | None,
        protocols: Sequence[str],
    ) -> CheckedObject:
        """Return one end of a connection. A client verifies `host`; `protocols` are for ALPN."""
        self.set_alpn_protocols(protocols)
        if host:
            host = host.removesuffix(".")  # Go rejects a server name with a final dot
        ssl_object = self.wrap_bio(incoming, outgoing, self.verifier.is_server, host)
        assert isinstance(ssl_object, CheckedObject)
        ssl_object.verifier = self.verifier
        return ssl_object
