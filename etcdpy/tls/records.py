"""The TLS 1.3 record layer of a connection whose handshake OpenSSL has finished.

A request through pyOpenSSL's four calls costs half as much again as one through `ssl`.  So, as
with kernel TLS, the traffic secrets are taken after the handshake, and records are encrypted
directly with the AEAD ciphers of `cryptography` (`python -m benchmarks --only tls`).
Rules for changing this module: a sequence number is used once per key, nothing is returned
before its tag is verified, and after an error nothing more is read.
Source: RFC 8446 sections 4.6, 5.2 to 5.5, 6 and 7.1 to 7.3.
"""

import ssl
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM, ChaCha20Poly1305
from cryptography.hazmat.primitives.kdf.hkdf import HKDFExpand

HEADER_BYTES: Final = 5
#: The largest plaintext of a record, and what encryption adds to it: its type and the tag.
RECORD_BYTES_MAX: Final = 16 * 1024
OVERHEAD_BYTES: Final = 17
#: Records sent with one key.  AES-GCM is safe for 2 ** 24.5 of the largest size.
RECORDS_PER_KEY_MAX: Final = 1 << 24
#: The largest message after the handshake, which is a session ticket.
_MESSAGE_BYTES_MAX: Final = 128 * 1024 + 512

#: By the name of the suite: its hash and the size of its key.
SUITES: Final[dict[str, tuple[hashes.HashAlgorithm, int]]] = {
    "TLS_AES_128_GCM_SHA256": (hashes.SHA256(), 16),
    "TLS_AES_256_GCM_SHA384": (hashes.SHA384(), 32),
    "TLS_CHACHA20_POLY1305_SHA256": (hashes.SHA256(), 32),
}

_ALERT: Final = b"\x15"
_HANDSHAKE: Final = b"\x16"
_DATA: Final = b"\x17"
_PREFIX: Final = b"\x17\x03\x03"  # of every encrypted record
_TICKET: Final = b"\x04"
_KEY_UPDATE: Final = b"\x18\x00\x00\x01\x00"
_KEY_UPDATE_REQUESTED: Final = b"\x18\x00\x00\x01\x01"
_CLOSE_NOTIFY: Final = b"\x00"
_USER_CANCELED: Final = b"\x5a"
#: OpenSSL's names of the alerts that reject a certificate, which callers look for.
_ALERT_NAMES: Final = {
    40: "SSLV3_ALERT_HANDSHAKE_FAILURE",
    42: "SSLV3_ALERT_BAD_CERTIFICATE",
    43: "SSLV3_ALERT_UNSUPPORTED_CERTIFICATE",
    44: "SSLV3_ALERT_CERTIFICATE_REVOKED",
    45: "SSLV3_ALERT_CERTIFICATE_EXPIRED",
    46: "SSLV3_ALERT_CERTIFICATE_UNKNOWN",
    48: "TLSV1_ALERT_UNKNOWN_CA",
    116: "TLSV13_ALERT_CERTIFICATE_REQUIRED",
}


def failure(reason: str) -> ssl.SSLError:
    """Return the error that `ssl` raises for a reason such as `BAD_RECORD_TYPE`."""
    error = ssl.SSLError(ssl.SSL_ERROR_SSL, f"tls: {reason.lower().replace('_', ' ')}")
    error.reason = reason
    return error


class Records:
    """Encrypts and decrypts the bytes of a connection after its handshake."""

    def __init__(self) -> None:
        self.is_ended = False  # the other side has sent close_notify

    def decrypt(self, data: bytes) -> bytes:
        """Take any received bytes, and return what they complete.  Raises: ssl.SSLError."""
        raise NotImplementedError

    def encrypt(self, data: bytes) -> bytes:
        """Return the records for all of `data`.  Raises: ssl.SSLError."""
        raise NotImplementedError

    def close(self, alert: int = 0) -> bytes:
        """Return the last record to send: close_notify, or a fatal alert where that is possible."""
        raise NotImplementedError


class _Key:
    """The key of one direction, and the number of records that it has been used for."""

    def __init__(self, suite: str, secret: bytes) -> None:
        self._suite = suite
        self._secret = secret
        key = self._expand(b"key", SUITES[suite][1])
        cipher = ChaCha20Poly1305(key) if "CHACHA20" in suite else AESGCM(key)
        self.encrypt = cipher.encrypt
        self.decrypt = cipher.decrypt
        self.iv = int.from_bytes(self._expand(b"iv", 12), "big")
        self.count = 0

    def _expand(self, label: bytes, size: int) -> bytes:
        info = size.to_bytes(2, "big") + bytes([6 + len(label)]) + b"tls13 " + label + b"\x00"
        return HKDFExpand(SUITES[self._suite][0], size, info).derive(self._secret)

    def updated(self) -> "_Key":
        """Return the key that follows a KeyUpdate."""
        return _Key(self._suite, self._expand(b"traffic upd", len(self._secret)))


class Tls13Records(Records):
    """The records of TLS 1.3, from the first one under the application traffic secrets."""

    def __init__(
        self, suite: str, own_secret: bytes, other_secret: bytes, size_max: int, is_server: bool
    ) -> None:
        """`size_max` is the largest plaintext that the other side accepts in a record."""
        super().__init__()
        self._sending = _Key(suite, own_secret)
        self._receiving = _Key(suite, other_secret)
        self._size_max = size_max
        self._is_server = is_server
        self._partial = b""  # the start of a record
        self._message = b""  # the start of a handshake message
        self._failure = ""
        #: Records after which the sending key is updated; 0 if the other side has asked for it.
        self.update_after = RECORDS_PER_KEY_MAX

    def decrypt(self, data: bytes) -> bytes:
        """Take any received bytes, and return what they complete.  Raises: ssl.SSLError."""
        if self._failure:
            raise failure(self._failure)
        if self._partial:
            data = self._partial + data
        pieces: list[bytes] = []
        at, size = 0, len(data)
        while at + HEADER_BYTES <= size and not self.is_ended:
            start = at + HEADER_BYTES
            end = start + (data[at + 3] << 8 | data[at + 4])
            if end - start > RECORD_BYTES_MAX + OVERHEAD_BYTES:
                raise self._fail("ENCRYPTED_LENGTH_TOO_LONG")
            if end > size:
                break
            key = self._receiving
            nonce = (key.iv ^ key.count).to_bytes(12, "big")
            try:  # the header is authenticated, so a record of another type fails here too
                inner = key.decrypt(nonce, data[start:end], data[at:start]).rstrip(b"\x00")
            except InvalidTag:
                raise self._fail("DECRYPTION_FAILED_OR_BAD_RECORD_MAC") from None
            key.count += 1
            at = end
            if inner[-1:] == _DATA and not self._message:
                pieces.append(inner[:-1])
            else:
                self._handle_control(inner[-1:], inner[:-1])
        self._partial = b"" if self.is_ended else data[at:]
        return b"".join(pieces)

    def _handle_control(self, kind: bytes, content: bytes) -> None:
        """Handle a record that is not application data.  Raises: ssl.SSLError."""
        if kind == _HANDSHAKE and content:
            self._message += content
            self._handle_messages()
        elif kind != _ALERT or len(content) != 2 or self._message:
            raise self._fail("BAD_RECORD_TYPE")
        elif content[1:] == _CLOSE_NOTIFY:
            self.is_ended = True
        elif content[1:] != _USER_CANCELED:
            raise self._fail(_ALERT_NAMES.get(content[1], f"TLS_ALERT_{content[1]}"))

    def _handle_messages(self) -> None:
        while len(self._message) >= 4:
            message = self._message
            size = 4 + int.from_bytes(message[1:4], "big")
            is_ticket = message[:1] == _TICKET and not self._is_server
            if size > (_MESSAGE_BYTES_MAX if is_ticket else len(_KEY_UPDATE)):
                raise self._fail("UNEXPECTED_MESSAGE")
            if size > len(message):
                return
            self._message = message[size:]
            if is_ticket:  # sessions are not resumed
                continue
            if message not in (_KEY_UPDATE, _KEY_UPDATE_REQUESTED):  # also if it ends no record
                raise self._fail("UNEXPECTED_MESSAGE")
            self._receiving = self._receiving.updated()
            if message == _KEY_UPDATE_REQUESTED:
                self.update_after = 0  # one response, with the next data, answers any number

    def _fail(self, reason: str) -> ssl.SSLError:
        self._failure = reason
        return failure(reason)

    def encrypt(self, data: bytes) -> bytes:
        """Return the records for all of `data`."""
        size_max = self._size_max
        if len(data) <= size_max and self._sending.count < self.update_after:
            return self._seal(data + _DATA)
        records = []
        for at in range(0, len(data), size_max):
            if self._sending.count >= self.update_after:
                records.append(self._update_key())
            records.append(self._seal(data[at : at + size_max] + _DATA))
        return b"".join(records)

    def _update_key(self) -> bytes:
        """Return a KeyUpdate, which asks for the other side's unless it responds to one."""
        message = _KEY_UPDATE_REQUESTED if self.update_after else _KEY_UPDATE
        record = self._seal(message + _HANDSHAKE)
        self._sending = self._sending.updated()
        self.update_after = RECORDS_PER_KEY_MAX
        return record

    def _seal(self, inner: bytes) -> bytes:
        """Return the record for content that is followed by its type."""
        key = self._sending
        nonce = (key.iv ^ key.count).to_bytes(12, "big")
        key.count += 1
        header = _PREFIX + (len(inner) + OVERHEAD_BYTES - 1).to_bytes(2, "big")
        return header + key.encrypt(nonce, inner, header)

    def close(self, alert: int = 0) -> bytes:
        """Return the last record to send: close_notify, or a fatal alert."""
        return self._seal(bytes([2 if alert else 1, alert]) + _ALERT)
