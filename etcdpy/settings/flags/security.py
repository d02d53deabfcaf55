"""Settings of TLS and of who may ask.

In etcd's YAML file those of `client-transport-security` and `peer-transport-security` are maps;
the others have no place there in etcd, and have one here.
Source: spec/v2/config.md section 2, spec/v2/tls.md section 1.
"""

from etcdpy.base.tls_versions import check_tls_range, check_tls_version
from etcdpy.settings.kinds import HOSTS, ORIGINS, SECURITY, TEXTS, Setting

_CLIENT = "client-transport-security"
_PEER = "peer-transport-security"


class SecuritySettings:
    """What is encrypted, by which files, and who is let in."""

    section = SECURITY

    cert_file = Setting(
        "",
        "Certificate for clients, PEM; the authorities in between may follow it.",
        yaml=f"{_CLIENT}.cert-file",
    )
    key_file = Setting(
        "", "Key of --cert-file, PEM, without a password.", yaml=f"{_CLIENT}.key-file"
    )
    client_cert_file = Setting(
        "",
        "Certificate that a proxy shows to members, in place of --cert-file.",
        yaml=f"{_CLIENT}.client-cert-file",
    )
    client_key_file = Setting(
        "", "Key of --client-cert-file, PEM, without a password.", yaml=f"{_CLIENT}.client-key-file"
    )
    client_cert_auth = Setting(
        False,
        "Clients need a certificate, whose common name can be a user of auth.",
        yaml=f"{_CLIENT}.client-cert-auth",
    )
    trusted_ca_file = Setting(
        "",
        "Authorities that verify clients' certificates, PEM; clients then need one.",
        yaml=f"{_CLIENT}.trusted-ca-file",
    )
    auto_tls = Setting(
        False, "Make a certificate for clients, below the data dir.", yaml=f"{_CLIENT}.auto-tls"
    )
    client_crl_file = Setting("", "Certificates of clients that do not count any more, PEM or DER.")
    client_cert_allowed_cn = Setting(
        "", "A client's certificate must have one of these common names, `a,b`."
    )
    client_cert_allowed_hostname = Setting(
        "", "A client's certificate must be one for one of these hosts or addresses, `a,b`."
    )
    peer_cert_file = Setting(
        "",
        "Certificate for other members, to be served and to be shown to them, PEM.",
        yaml=f"{_PEER}.cert-file",
    )
    peer_key_file = Setting(
        "", "Key of --peer-cert-file, PEM, without a password.", yaml=f"{_PEER}.key-file"
    )
    peer_client_cert_file = Setting(
        "",
        "Certificate to be shown to other members, in place of --peer-cert-file.",
        yaml=f"{_PEER}.client-cert-file",
    )
    peer_client_key_file = Setting(
        "",
        "Key of --peer-client-cert-file, PEM, without a password.",
        yaml=f"{_PEER}.client-key-file",
    )
    peer_client_cert_auth = Setting(
        False, "Other members need a certificate.", yaml=f"{_PEER}.client-cert-auth"
    )
    peer_trusted_ca_file = Setting(
        "",
        "Authorities that verify other members, both who dials and who is dialled, PEM.",
        yaml=f"{_PEER}.trusted-ca-file",
    )
    peer_auto_tls = Setting(
        False,
        "Make a certificate for other members, who are then encrypted but not verified.",
        yaml=f"{_PEER}.auto-tls",
    )
    self_signed_cert_validity = Setting(
        1,
        "How long a certificate counts that --auto-tls or --peer-auto-tls makes.",
        unit="years",
        bound="> 0",
    )
    peer_crl_file = Setting("", "Certificates of members that do not count any more, PEM or DER.")
    peer_cert_allowed_cn = Setting(
        "", "Another member's certificate must have one of these common names, `a,b`."
    )
    peer_cert_allowed_hostname = Setting(
        "", "Another member's certificate must be one for one of these hosts or addresses, `a,b`."
    )
    experimental_peer_skip_client_san_verification = Setting(
        False, "Do not compare the names in a member's certificate with its address."
    )
    cipher_suites = Setting(
        (),
        "Suites up to TLS 1.2, in Go's names, for both sides; all that are safe if empty.",
        TEXTS,
    )
    tls_min_version = Setting(
        "TLS1.2",
        "The least version of TLS that is spoken, with clients and members.",
        bound="TLS1.2, TLS1.3",
    )
    tls_max_version = Setting(
        "",
        "The newest version of TLS that is spoken; the newest that there is if empty.",
        bound="TLS1.2, TLS1.3",
    )
    cors = Setting(
        ("*",),
        "Origins whose pages may read answers; `*` is any.",
        ORIGINS,
        bound="each needs a port",
    )
    host_whitelist = Setting(
        ("*",),
        "Names that a request without TLS may ask for in its Host header; `*` is any.",
        HOSTS,
    )

    def check_tls_versions(self) -> None:
        """Refuse versions that there are not.  Raises: ConfigError in etcd's words."""
        lowest, highest = self.tls_min_version, self.tls_max_version
        check_tls_version(lowest)
        check_tls_version(highest)
        check_tls_range(lowest, highest, self.cipher_suites)
