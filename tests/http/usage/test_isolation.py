"""A fault in the audit log stays in it, and no route lets a client evade its rate limit."""

from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from etcdpy import Server
from etcdpy.server.v2.audit import keys
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.server.audit.audited import Audited, basic, read_lines


@pytest.mark.interpreted
def test_a_v2_write_is_acknowledged_if_its_line_cannot_be_formatted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_arguments: object) -> bytes:
        raise ValueError

    monkeypatch.setattr(keys, "_key_field", fail)
    path = tmp_path / "audit.log"
    with Server(audit_log=path) as server:
        audited = Audited(server.client_url, path)
        assert audited.send("PUT", "/v2/keys/a", "value=1")[0] == 201
        assert audited.send("PUT", "/v2/keys/a?prevExist=false", "value=2")[0] == 412
    assert sum(line["changes"] for line in read_lines(path)) == 2


def test_the_report_checks_v2_passwords_only_within_the_rate_limit(tmp_path: Path) -> None:
    settings = {"client_rate_limit": 1, "client_rate_burst": 3, "enable_console": True}
    with Server(bcrypt_cost=4, **settings) as server:
        url = server.client_url
        root = Audited(url, tmp_path).enable_v2_auth()

        def get_report(authorization: str) -> int:
            headers = {"X-Etcdpy-Console": "1", "X-Etcdpy-V2-Authorization": authorization}
            with closing(HTTPConnection(urlsplit(url).netloc, timeout=DEADLINE_S)) as connection:
                connection.request("GET", "/ui/api/report", headers=headers)
                return connection.getresponse().status

        assert get_report(root) == 200
        wait_until(
            lambda: get_report(basic("root", "wrong")) == 429, DEADLINE_S, "the limit applies"
        )
        assert [get_report(header) for header in (root, "") * 4] == [200] * 8


@pytest.mark.parametrize(("method", "path"), [("PUT", "/config/local/log"), ("GET", "/new")])
def test_routes_outside_v2_check_passwords_only_within_the_rate_limit(
    tmp_path: Path, method: str, path: str
) -> None:
    settings = {"client_rate_limit": 1, "client_rate_burst": 3, "discovery_service": True}
    with Server(bcrypt_cost=4, **settings) as server:
        audited = Audited(server.client_url, tmp_path)
        wrong = basic("root", "wrong")
        audited.enable_v2_auth()
        wait_until(
            lambda: audited.send(method, path, None, wrong)[0] == 429, DEADLINE_S, "a rejection"
        )
        assert audited.send("GET", "/version")[0] == 200
