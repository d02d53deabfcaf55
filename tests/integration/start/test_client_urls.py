"""A running member serves every configured client URL."""

from pathlib import Path

from tests.harness.client import Connection
from tests.harness.ports import free_port
from tests.harness.process import Kind, Launcher


def test_a_member_also_serves_its_client_http_urls(tmp_path: Path) -> None:
    url = f"http://127.0.0.1:{free_port()}"
    launcher = Launcher(Kind.ETCDPY, tmp_path)
    with launcher(f"--listen-client-http-urls={url}", "--socket-reuse-port") as member:
        member.start()
        for place in (url, member.client_url):
            with Connection(place) as connection:
                assert connection.request("GET", "/v2/keys").status == 200
