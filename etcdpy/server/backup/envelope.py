"""The envelope of every stored object: a checksum, optional compression and optional encryption.

This is a stored format. Any change needs a new `VERSION` and a way to read the old ones.

    object = "etcdpyBK" version:u8 flags:u8 key-id:8 nonce:12 body crc:u32

The body is compressed with zlib, then encrypted with AES-256-GCM. The CRC-32 and the encryption
both cover the object's name, which reveals a misplaced object. The CRC tells damage apart from a
wrong key. The key ID and the nonce are zero if the body is not encrypted.
"""

import codecs
import hashlib
import hmac
import os
import struct
import zlib
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from etcdpy.base.errors import ConfigError
from etcdpy.base.go.os_errors import reason_of

VERSION: Final = 1
#: The limits for the content of a key file.
SECRET_BYTES_MIN: Final = 32
SECRET_BYTES_MAX: Final = 64 * 1024
#: The limit for an object's content, which is twice that of a log entry.
CONTENT_BYTES_MAX: Final = 128 << 20
#: A body is compressed only if a sample of this size shrinks by a fifth.
_SAMPLE_BYTES: Final = 16 * 1024

_MAGIC: Final = b"etcdpyBK"
_HEADER: Final = struct.Struct(">8sBB8s12s")
_CRC_BYTES: Final = 4
_COMPRESSED: Final = 1
_ENCRYPTED: Final = 2
_KEY_ADVICE: Final = "create one with: openssl rand -hex 32"


class WrongKeyError(ValueError):
    """An intact object needs another key, or none."""


class Key:
    """The keys that are derived from a key file. `id` may be shown."""

    def __init__(self, secret: bytes) -> None:
        derived = HKDF(SHA256(), length=72, salt=None, info=b"etcdpy backup").derive(secret)
        self.cipher = AESGCM(derived[:32])
        self.naming_key = derived[32:64]
        self.id = derived[64:]


def read_key_file(path: str) -> Key:
    """Return the key in a file of random text or bytes. Raises: ConfigError."""
    try:
        with open(path, "rb") as file:
            content = file.read(SECRET_BYTES_MAX + 1)
    except OSError as error:
        raise ConfigError(f"cannot read the backup key file {path}: {reason_of(error)}") from error
    secret = _secret_in(content)
    if len(secret) < SECRET_BYTES_MIN or len(content) > SECRET_BYTES_MAX:
        raise ConfigError(
            f"the backup key file {path} must hold from {SECRET_BYTES_MIN} to {SECRET_BYTES_MAX}"
            f" random characters or bytes; {_KEY_ADVICE}"
        )
    return Key(secret)


def _secret_in(content: bytes) -> bytes:
    """Reduce text to its visible characters, so that a key survives editors and copying."""
    is_wide = content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    try:
        text = "".join(content.decode("utf-16" if is_wide else "utf-8-sig").split())
    except UnicodeDecodeError:
        return content
    return text.encode() if text.isascii() and text.isprintable() else content


def digest(key: Key | None, content: bytes) -> str:
    """Return 64 hex digits that identify `content`. With a key, they reveal nothing about it."""
    hashed = hashlib.sha256(content).digest()
    return (hashed if key is None else hmac.digest(key.naming_key, hashed, "sha256")).hex()


def seal(key: Key | None, name: str, content: bytes) -> bytes:
    """Return the bytes to store for an object. Raises: ValueError if it is too large."""
    if len(content) > CONTENT_BYTES_MAX:
        raise ValueError(f"{name} is larger than {CONTENT_BYTES_MAX} bytes")
    sample = content[:_SAMPLE_BYTES]
    body = content
    flags = 0
    if len(zlib.compress(sample, level=1)) < 0.8 * len(sample):
        body = zlib.compress(content, level=1)
        flags = _COMPRESSED
    if key is None:
        header = _HEADER.pack(_MAGIC, VERSION, flags, b"", b"")
    else:
        nonce = os.urandom(12)
        header = _HEADER.pack(_MAGIC, VERSION, flags | _ENCRYPTED, key.id, nonce)
        body = key.cipher.encrypt(nonce, body, header + name.encode())
    crc = zlib.crc32(name.encode())
    crc = zlib.crc32(header, crc)
    crc = zlib.crc32(body, crc)
    return b"".join((header, body, crc.to_bytes(_CRC_BYTES)))


def key_id_of(name: str, data: bytes) -> bytes:
    """Return the ID of the key that an object needs, or b"" if it is not encrypted.

    Raises: ValueError if the object is damaged or from a newer release.
    """
    if len(data) < _HEADER.size + _CRC_BYTES or not data.startswith(_MAGIC):
        raise ValueError(f"it has no valid header at offset 0 ({len(data)} bytes in all)")
    end = len(data) - _CRC_BYTES
    name_crc = zlib.crc32(name.encode())
    actual_crc = zlib.crc32(memoryview(data)[:end], name_crc)
    stored_crc = int.from_bytes(data[end:])
    if actual_crc != stored_crc:
        raise ValueError(f"the checksum at offset {end} does not match the content and the name")
    _, version, flags, key_id, _ = _HEADER.unpack_from(data)
    if version != VERSION:
        raise ValueError(f"it has format {version}, which needs a newer release of etcdpy")
    return bytes(key_id) if flags & _ENCRYPTED else b""


def unseal(key: Key | None, name: str, data: bytes) -> bytes:
    """Return the content of a stored object. Raises: WrongKeyError; ValueError for damage."""
    _check_key(key, key_id_of(name, data))
    _, _, flags, _, nonce = _HEADER.unpack_from(data)
    body = data[_HEADER.size : -_CRC_BYTES]
    try:
        if key is not None:
            body = key.cipher.decrypt(nonce, body, data[: _HEADER.size] + name.encode())
        if flags & _COMPRESSED:
            decompressor = zlib.decompressobj()
            body = decompressor.decompress(body, CONTENT_BYTES_MAX + 1)
            if not decompressor.eof:
                raise ValueError("its compressed content is truncated or too large")
    except InvalidTag:
        raise ValueError("it was changed after it had been encrypted") from None
    except zlib.error as error:
        raise ValueError(f"its content cannot be decompressed: {error}") from error
    return body


def _check_key(key: Key | None, needed: bytes) -> None:
    if key is None:
        if needed:
            raise WrongKeyError(f"it is encrypted with key {needed.hex()}: pass --backup-key-file")
    elif not needed:
        # Accepting an unencrypted object would let anyone who can write to the target forge data.
        raise WrongKeyError("it is not encrypted: omit --backup-key-file if you expect that")
    elif needed != key.id:
        raise WrongKeyError(
            f"it is encrypted with key {needed.hex()}, but the key file holds key {key.id.hex()}"
        )
