"""Lets a joiner without the join token prove that it has root's current password.

A member sends the salt of root's bcrypt hash, from which the joiner computes the whole hash. Both
stretch that with scrypt into a key, and the joiner adds an HMAC of its request. Members send no
proof, so a stranger gets nothing from them with which to test a guess. A process that records a
joiner's proof must run bcrypt and scrypt for each guess, whichever salt it has sent.

Any process can read a joiner's request. The secret half of the new store's ID is therefore not the
one in the request, but is derived from the key, and a replayed request admits no other process.
"""

import asyncio
import hashlib
import hmac
import re
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Final, NamedTuple

from etcdpy.base.libraries import bcrypt
from etcdpy.base.loops import to_thread
from etcdpy.cluster.peers.proofs import public_part
from etcdpy.server.credentials.passwords import is_hash_of_nothing
from etcdpy.server.healing.join_protocol import SALTS_MAX, STORE_ID_BYTES, JoinRequest

NO_PASSWORD: Final = (
    "the cluster has authentication, and this member has not proven root's current password; give"
    " it that password in --root-password-file, or add it with 'etcdctl member add' after removing"
    " any member that it replaces"
)

#: The version, the cost and the salt. A cost above 16 would keep a joiner busy for too long.
_SALT: Final = re.compile(r"\$2[abxy]\$(0[4-9]|1[0-6])\$[./A-Za-z0-9]{21}[.Oeu]")
#: One of the settings that OWASP recommends for passwords. It needs 16 MiB.
_SCRYPT_COST: Final = 1 << 14
_SCRYPT_BLOCK_SIZE: Final = 8
_SCRYPT_ROUNDS: Final = 5


class Proof(NamedTuple):
    """A joiner's valid proof."""

    salt: str
    store_id: bytes  # of the store that the joiner will create


def salts_of(hashes: Iterable[str]) -> tuple[str, ...]:
    """Return the distinct salts of bcrypt hashes."""
    matches = filter(None, map(_SALT.match, hashes))
    return tuple(dict.fromkeys(match.group() for match in matches))


class PasswordProver:
    """A joiner's side. Without a password, it proves nothing."""

    def __init__(self, password: str, reread: Callable[[str], Awaitable[str]]) -> None:
        """`reread` gets the last password and returns the present one, which may be corrected."""
        self._password = password
        self._reread = reread
        self._keys: dict[str, bytes] = {}  # by salt, oldest first

    async def prove(self, request: JoinRequest, salts: Iterable[str]) -> tuple[str, ...]:
        """Return the proofs for the latest salts that members have sent, including `salts`."""
        if not self._password:
            return ()
        password = await self._reread(self._password)
        if password != self._password:
            self._password = password
            self._keys = {}
        for salt in salts_of(salts)[:SALTS_MAX]:
            if salt not in self._keys:
                self._keys[salt] = await to_thread(self._derive_key, salt)
        self._keys = dict(list(self._keys.items())[-SALTS_MAX:])
        return tuple(_sign(key, "proof", request).hex() for key in self._keys.values())

    def find_store_id(self, request: JoinRequest, salt: str) -> bytes:
        """Return the store ID that follows from the proof for `salt`, or b"" without that proof."""
        return _derive_store_id(self._keys[salt], request) if salt in self._keys else b""

    def _derive_key(self, salt: str) -> bytes:
        return _stretch(bcrypt.hashpw(self._password.encode(), salt.encode()).decode())


class PasswordChecker:
    """A member's side. It stretches each hash once, however many requests arrive."""

    def __init__(self) -> None:
        self._keys: dict[str, bytes | None] = {}  # by hash
        self._lock = asyncio.Lock()

    async def check(self, request: JoinRequest, hashes: Sequence[str]) -> Proof | None:
        """Return the request's proof for one of root's password hashes, if it has one."""
        if not request.password_proofs:
            return None
        async with self._lock:
            self._keys = {hashed: key for hashed, key in self._keys.items() if hashed in hashes}
            for hashed in hashes:
                salt = _SALT.match(hashed)
                if salt is None:
                    continue
                if hashed not in self._keys:
                    self._keys[hashed] = await to_thread(_find_key, hashed)
                key = self._keys[hashed]
                if key is None:
                    continue
                expected = _sign(key, "proof", request).hex().encode()
                for proof in request.password_proofs:
                    if hmac.compare_digest(proof.encode(), expected):
                        return Proof(salt.group(), _derive_store_id(key, request))
        return None


def _find_key(hashed: str) -> bytes | None:
    """Return the key for a stored hash, or None if any process could compute it."""
    return None if is_hash_of_nothing(hashed) else _stretch(hashed)


def _stretch(hashed: str) -> bytes:
    """Return the key for a bcrypt hash. This blocks for a fraction of a second."""
    return hashlib.scrypt(
        hashed.encode(),
        salt=b"etcdpy join",  # the hash has a salt of its own
        n=_SCRYPT_COST,
        r=_SCRYPT_BLOCK_SIZE,
        p=_SCRYPT_ROUNDS,
    )


def _sign(key: bytes, purpose: str, request: JoinRequest) -> bytes:
    urls = [sorted(request.peer_urls), sorted(request.client_urls)]
    covered = [purpose, request.store_id, request.name, urls]
    return hmac.digest(key, ascii(covered).encode(), "sha256")


def _derive_store_id(key: bytes, request: JoinRequest) -> bytes:
    derived = public_part(request.store_id) + _sign(key, "store", request)
    return derived[:STORE_ID_BYTES]
