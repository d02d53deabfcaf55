"""Makes the TLS figures independent of the machine's `openssl.cnf`, which Go does not read.

That file can prefer a key exchange that takes eight times as long as OpenSSL's default.
"""

import contextlib
import os
import ssl
import sys

_NAMES = {0x17: "P-256", 0x18: "P-384", 0x19: "P-521", 0x1D: "X25519", 0x11EC: "X25519MLKEM768"}
_KEY_SHARE = 51  # the type of the extension (RFC 8446 section 4.2)
_RANDOM_END = 43  # of a ClientHello, with the header of its record


def restart_with_defaults() -> None:
    """Replace this process, unless `OPENSSL_CONF` is set. OpenSSL reads its file only once."""
    if "OPENSSL_CONF" not in os.environ:
        os.execve(sys.executable, sys.orig_argv, {**os.environ, "OPENSSL_CONF": os.devnull})


def find_preferred() -> str:
    """Return the key exchange for which this process's OpenSSL sends a key in its first message."""
    output = ssl.MemoryBIO()
    client = ssl.create_default_context().wrap_bio(ssl.MemoryBIO(), output, server_hostname="x")
    with contextlib.suppress(ssl.SSLWantReadError):
        client.do_handshake()
    hello = output.read()
    at = _RANDOM_END

    def number(at: int, size: int = 2) -> int:
        return int.from_bytes(hello[at : at + size])

    for size in (1, 2, 1):  # the session ID, the cipher suites and the compression methods
        at += size + number(at, size)
    at += 2
    while at < len(hello) and number(at) != _KEY_SHARE:
        at += 4 + number(at + 2)
    return _NAMES.get(number(at + 6), f"group {number(at + 6)}")
