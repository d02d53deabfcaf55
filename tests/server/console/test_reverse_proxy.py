"""The page works in a real browser behind a proxy that serves it under another name and path."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from etcdpy.testing import Etcd
from tests.server.console.browser import Pages
from tests.server.console.requests import send

MOUNT = "/tools/etcd"


@contextmanager
def reverse_proxy(member_url: str) -> Iterator[int]:
    """Forward GET requests under `MOUNT` with all their headers, and yield the proxy's port."""

    class Forwarder(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            if not self.path.startswith(MOUNT):
                self.send_error(404)
                return
            reply = send(member_url, "GET", self.path.removeprefix(MOUNT), dict(self.headers))
            self.send_response_only(reply.status)
            del reply.headers["Transfer-Encoding"]
            for name, value in reply.headers.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(reply.body)

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Forwarder) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.02,))
        thread.start()
        try:
            yield server.server_port
        finally:
            server.shutdown()
            thread.join()


@pytest.mark.soak
def test_the_page_and_its_requests_stay_under_the_path_of_a_proxy(pages: Pages) -> None:
    with (
        Etcd(enable_console=True, name="proxied", host_whitelist="proxy.test,127.0.0.1") as etcd,
        reverse_proxy(etcd.client_url) as port,
    ):
        page = pages.open()
        base = f"http://proxy.test:{port}{MOUNT}/ui"
        statuses = {}
        page.on("response", lambda response: statuses.update({response.url: response.status}))
        with page.expect_response(f"{base}/api/report*") as report:
            page.goto(base)
        assert [member["name"] for member in report.value.json()["members"]] == ["proxied"]
        page.close()
    assert statuses.pop(base) == 301
    assert {(url.startswith(f"{base}/"), code) for url, code in statuses.items()} == {(True, 200)}
