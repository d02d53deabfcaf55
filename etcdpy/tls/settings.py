"""What one side was told of TLS, and the error of files that can't be used."""

from dataclasses import dataclass
from typing import Final

from etcdpy.base.errors import ConfigError


class TlsError(ConfigError, ValueError):
    """Files that can't be used; the text is etcd's."""


@dataclass(frozen=True, slots=True)
class TlsSettings:
    """What one side, clients' or peers', was told: files are paths, empty ones are not used."""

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
    has_source_check: bool = False  # names in a certificate must be those of its sender
    server_name: str = ""  # whom we dial must be certified for it, whatever the address
    is_self_signed: bool = False  # our own certificate: nobody can verify it when we dial

    @property
    def is_empty(self) -> bool:
        """Whether there is no certificate."""
        return not self.cert_file and not self.key_file

    def __str__(self) -> str:
        """Return the files as etcd's log shows them."""
        return (
            f"cert = {self.cert_file}, key = {self.key_file},"
            f" trusted-ca = {self.trusted_ca_file},"
            f" client-cert-auth = {str(self.client_cert_auth).lower()},"
            f" crl-file = {self.crl_file}"
        )


NO_SETTINGS: Final = TlsSettings()
