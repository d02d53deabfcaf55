"""Attacks with client certificates whose names resemble a user's, compared with etcd.

With `--client-cert-auth`, a certificate's common name identifies the user. Both members trust the
CA that issued all the certificates here.
"""

import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    PrivateFormat,
    load_pem_private_key,
)
from cryptography.x509.oid import NameOID

from tests.conformance.attacks import FORGED
from tests.harness.certificates import client_context
from tests.harness.process import Kind
from tests.harness.secure import UNANSWERED, Files, SecureMember

pytestmark = pytest.mark.live

CN = NameOID.COMMON_NAME
UNIT = NameOID.ORGANIZATIONAL_UNIT_NAME
#: Certificate subjects, and the user that each one identifies.
SUBJECTS = {
    "root": ([(CN, "root")], "root"),
    "bob": ([(CN, "bob")], "bob"),
    "the last of two counts": ([(CN, "bob"), (CN, "root")], "root"),
    "the first of two does not": ([(CN, "root"), (CN, "bob")], "bob"),
    "a null byte at the end": ([(CN, "root\0")], ""),
    "a null byte within": ([(CN, "root\0.example")], ""),
    "capitals": ([(CN, "ROOT")], ""),
    "a trailing space": ([(CN, "root ")], ""),
    "a leading space": ([(CN, " root")], ""),
    "a line end": ([(CN, "root\n")], ""),
    "a letter that looks the same": ([(CN, "r\u043eot")], ""),
    "wide letters": ([(CN, "\uff52\uff4f\uff4f\uff54")], ""),
    "another name within": ([(CN, "x,CN=root")], ""),
    "two in one": ([(CN, "bob+CN=root")], ""),
    "a unit": ([(UNIT, "root"), (CN, "x")], ""),
    "a pattern": ([(CN, "*")], ""),
    "a role": ([(CN, "guest")], ""),
}
#: Common names with path traversal, and a missing one. etcd accepts the first three as root, and
#: closes the connection on the last.
TRAVERSALS = {
    "a path": [(CN, "./root")],
    "a path above": [(CN, "../users/root")],
    "a key that looks like a user": [(CN, "../../1/app/forged")],
    "none": [(UNIT, "root")],
}
PATHS = ("/v2/keys/secret", "/v2/keys/app/forged", "/v2/keys/pub", "/v2/auth/users")
ALLOWED = {"root": [200] * 4, "bob": [401, 200, 401, 401], "": [401, 401, 200, 401]}


class Both(NamedTuple):
    files: Files
    members: Mapping[Kind, SecureMember]


def set_up_users(member: SecureMember) -> None:
    """Create users, roles and keys, and enable authentication."""
    pub = {"kv": {"read": ["/pub"], "write": []}}
    app = {"kv": {"read": ["/app/*"], "write": ["/app/*"]}}
    with member.connect() as connection:
        for path, body in (
            ("users/root", {"user": "root", "password": "pw"}),
            ("users/bob", {"user": "bob", "password": "pw", "roles": ["app"]}),
            ("roles/app", {"role": "app", "permissions": app}),
            ("roles/guest", {"role": "guest", "permissions": pub}),
        ):
            response = connection.request("PUT", f"/v2/auth/{path}", json.dumps(body))
            assert response.status in (200, 201), response
        for key, value in (("app/forged", FORGED), ("pub", "1"), ("secret", "1")):
            assert connection.request("PUT", f"/v2/keys/{key}", {"value": value}).status == 201
        assert connection.request("PUT", "/v2/auth/enable").status == 200


@pytest.fixture(scope="module")
def both(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Both]:
    """A member of each kind that authenticates users by their certificates."""
    directory = tmp_path_factory.mktemp("names")
    files = Files.make(directory / "files")
    members = {
        kind: SecureMember(kind, directory / kind, *files.flags(), tls=files.context())
        for kind in Kind
    }
    try:
        for member in members.values():
            set_up_users(member.start())
        yield Both(files, members)
    finally:
        for member in members.values():
            member.kill()


def statuses(
    both: Both, kind: Kind, subject: list[tuple[x509.ObjectIdentifier, str]], header: str = ""
) -> list[int]:
    """Return the HTTP statuses for a client with this subject; 0 means no response."""
    pair = both.files.authority.issue("attacker", subject=subject)
    context = client_context(both.files.authority, pair)
    found = []
    for path in PATHS:
        headers = {"Authorization": header} if header else {}
        with both.members[kind].connect(context) as connection:
            try:
                found.append(connection.request("GET", path, headers=headers).status)
            except UNANSWERED:
                found.append(0)
    return found


@pytest.mark.slow
@pytest.mark.parametrize("name", SUBJECTS)
def test_a_common_name_must_match_a_user_name_exactly(both: Both, name: str) -> None:
    subject, user = SUBJECTS[name]
    ours, theirs = (statuses(both, kind, subject) for kind in Kind)
    assert ours == theirs == ALLOWED[user]


@pytest.mark.parametrize("name", TRAVERSALS)
def test_path_traversal_in_a_common_name_matches_no_user(both: Both, name: str) -> None:
    assert statuses(both, Kind.ETCDPY, TRAVERSALS[name]) == ALLOWED[""]


@pytest.mark.slow
def test_a_valid_certificate_does_not_override_wrong_credentials(both: Both) -> None:
    subject, _ = SUBJECTS["root"]
    for header in ("Basic !", "Basic cm9vdDpubw==", "Bearer x"):
        ours, theirs = (statuses(both, kind, subject, header) for kind in Kind)
        assert ours == theirs == [401] * 4


def test_a_world_readable_key_file_logs_a_warning(tmp_path: Path) -> None:
    """etcd logs no warning."""
    files = Files.make(tmp_path / "files")
    member = SecureMember(Kind.ETCDPY, tmp_path, *files.flags(), tls=files.context())
    files.server.key.chmod(0o640)
    with member.start():
        assert "is accessible to all users" not in member.log_text()
    files.server.key.chmod(0o644)
    with member.start():
        member.wait_for_log(f'key file "{files.server.key}" is accessible to all users')


def test_an_encrypted_key_is_rejected_without_a_password_prompt(tmp_path: Path) -> None:
    files = Files.make(tmp_path / "files")
    key = load_pem_private_key(files.server.key.read_bytes(), None)
    encrypted = BestAvailableEncryption(b"pw")
    files.server.key.write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, encrypted))
    for kind in Kind:
        with SecureMember(kind, tmp_path / kind, *files.flags(), tls=files.context()) as member:
            member.launch()
            assert member.wait_exit() == 1
            assert "tls: failed to parse private key" in member.log_text()
