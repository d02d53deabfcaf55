"""Members with mutual TLS. The servers have RSA keys of 2048 bits, as kubeadm makes them."""

import os
from pathlib import Path

from benchmarks.starts import UsualMember
from tests.harness.certificates import Authority
from tests.harness.process import Kind
from tests.harness.secure import Files, SecureMember
from tests.http.tls import kinds

USER = "bench"


class TlsMember(UsualMember, SecureMember):
    """A member as users start it, with mutual TLS on both ports."""

    def __init__(self, kind: Kind, directory: Path, files: Files, name: str) -> None:
        flags = [*files.flags(), *files.flags("peer-")]
        super().__init__(kind, directory, *flags, tls=files.context(), has_peer_tls=True, name=name)
        self.grpc_tls = files.context()


class Certificates:
    """The files of the servers and of root, and the certificate of the user that makes the load."""

    def __init__(self, directory: Path) -> None:
        authority = Authority(directory)
        issuer = kinds.Issued("test ca", authority.key, b"", 0, "test ca")
        server = kinds.leaf(issuer, name="server", key=kinds.rsa_key())
        own = kinds.Case("server", True, [server]).write(directory)
        self.files = Files(authority, own, authority.issue("root", "root"))
        self.user = authority.issue(USER, USER)
        for path in directory.iterdir():  # young files are read again for each handshake
            os.utime(path, (1, 1))
