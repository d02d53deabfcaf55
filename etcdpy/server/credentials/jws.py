"""JSON Web Signatures with one algorithm and the key files that etcd accepts.

This module imports PyJWT and `cryptography`, which takes time: load it only for `--auth-token jwt`.
Source: spec/v3/auth.md section 3.
"""

import logging
from typing import Any

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from jwt import Key, PyJWS, PyJWTError
from jwt.algorithms import Algorithm, HMACAlgorithm, get_default_algorithms

from etcdpy.base.errors import ConfigError

log = logging.getLogger("etcdpy.auth")

_CERTIFICATE = b"-----BEGIN CERTIFICATE-----"


class _AnySecret(HMACAlgorithm):
    """HMAC that accepts any file as its secret.

    PyJWT rejects secrets that look like PEM, to protect verifiers that let a token choose between
    HMAC and a public key. `Signer` accepts a single algorithm, so no token has that choice.
    """

    def prepare_key(self, key: str | bytes) -> bytes:
        return key.encode() if isinstance(key, str) else key

    def check_key_length(self, key: bytes) -> None:
        """Do not warn for each token; `Signer` logs a short secret once."""


class Signer:
    """Signs and verifies payloads. `can_sign` is False if there is only a public key."""

    def __init__(self, algorithm: str, private_key: bytes, public_key: bytes) -> None:
        """The keys are the contents of their files, or empty. Raises: ConfigError."""
        method = get_default_algorithms()[algorithm]
        self._private: Any = None
        self._public: Any = None
        if isinstance(method, HMACAlgorithm):
            if complaint := method.check_key_length(private_key):
                log.warning("--auth-token: %s", complaint)
            method = _AnySecret(method.hash_alg)
            self._private = self._public = private_key
        else:
            self._load_pair(algorithm, method, private_key, public_key)
        self.can_sign = self._private is not None
        self._algorithm = algorithm
        self._jws = PyJWS(algorithms=[])
        self._jws.register_algorithm(algorithm, method)
        # PyJWT deprecates keys that are not bound to an algorithm.
        if self._private is not None:
            self._private = Key.load(self._private, algorithm, jws=self._jws)
        if self._public is not None:
            self._public = Key.load(self._public, algorithm, jws=self._jws)

    def _load_pair(self, name: str, method: Algorithm, private: bytes, public: bytes) -> None:
        try:
            if _CERTIFICATE in public:
                self._public = method.prepare_key(
                    x509.load_pem_x509_certificate(public).public_key()
                )
            elif public:
                self._public = method.prepare_key(public)
            if private:
                self._private = method.prepare_key(private)
                if not hasattr(self._private, "public_key"):
                    raise ValueError("priv-key is a public key")
                self._public = self._private.public_key()
        except (ValueError, TypeError, UnsupportedAlgorithm, PyJWTError) as error:
            # For a key of the wrong type, PyJWT's message contains the repr of a generator.
            cause = "it has the wrong type" if "<generator" in str(error) else error
            raise ConfigError(f"--auth-token: the key is not valid for {name}: {cause}") from None

    def sign(self, payload: bytes) -> str:
        """Return a token with this payload."""
        return self._jws.encode(payload, self._private, self._algorithm)

    def find_payload(self, token: bytes) -> bytes | None:
        """Return the payload of a token, or None unless its signature is valid."""
        try:
            payload: bytes = self._jws.decode(token, self._public, [self._algorithm])
        except PyJWTError:
            return None
        return payload
