"""The TLS settings of client or peer connections, and the error for unusable files."""

from typing import Final, NamedTuple

from etcdpy.base.errors import ConfigError


class TlsError(ConfigError, ValueError):
    """A certificate, key or CA file is unusable; the message is etcd's."""


class TlsSettings(NamedTuple):
    """The TLS settings for clients or for peers. An empty path means that the file is not used."""

    cert_file: str = ""
    key_file: str = ""
    trusted_ca_file: str = ""
    client_cert_auth: bool = False
    crl_file: str = ""
    allowed_cn: str = ""
    allowed_hostname: str = ""
    cipher_suites: tuple[str, ...] = ()
    min_version: str = ""  # `TLS1.2` if empty
    max_version: str = ""
    has_source_check: bool = False  # the certificate must match the remote address
    server_name: str = ""  # the name to verify when dialling, instead of the URL's host
    is_self_signed: bool = False  # auto-TLS: servers are not verified when dialling

    @property
    def is_empty(self) -> bool:
        """Whether neither a certificate nor a key is configured."""
        return not self.cert_file and not self.key_file

    @property
    def verifies_clients(self) -> bool:
        """Whether a listener requires a certificate from its clients."""
        return bool(self.trusted_ca_file) or self.client_cert_auth

    def __str__(self) -> str:
        """Return the files as etcd's log shows them."""
        return (
            f"cert = {self.cert_file}, key = {self.key_file},"
            f" trusted-ca = {self.trusted_ca_file},"
            f" client-cert-auth = {str(self.client_cert_auth).lower()},"
            f" crl-file = {self.crl_file}"
        )


NO_SETTINGS: Final = TlsSettings()
