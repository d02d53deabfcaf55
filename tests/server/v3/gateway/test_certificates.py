"""The JSON gateway with client certificates, while authentication is enabled."""

import json

from tests.harness.certificates import client_context
from tests.harness.process import Kind
from tests.harness.secure import Files, SecureMember


def test_only_a_common_name_in_the_clients_own_certificate_is_rejected(tmp_path):
    files = Files.make(tmp_path)
    nameless = client_context(files.authority, files.authority.issue("nameless"))
    member = SecureMember(Kind.ETCDPY, tmp_path / "m", *files.flags(), tls=files.context())

    def post(tls, path, **body):
        with member.connect(tls) as connection:
            return connection.request("POST", f"/v3/auth/{path}", json.dumps(body))

    root = {"name": "root", "password": "secret"}
    with member.start():
        assert post(nameless, "user/add", **root).status == 200
        assert post(nameless, "user/grant", user="root", role="root").status == 200
        assert post(nameless, "enable").status == 200
        assert post(nameless, "authenticate", **root).json()["token"]
        assert post(nameless, "user/list").status != 200  # the CA's name is no user
        named = post(files.context(), "authenticate", **root)
        assert (named.status, named.body[:20]) == (400, b"CommonName of client")
