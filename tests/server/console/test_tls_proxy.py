"""The console works through a real nginx that has TLS on both sides, and serves it under a path."""

import ssl
from pathlib import Path

import pytest

from etcdpy import Client
from etcdpy.testing import Etcd
from tests.harness.certificates import Authority
from tests.harness.nginx import running_nginx
from tests.harness.ports import free_port
from tests.server.console.browser import Pages, screenshot
from tests.server.console.keys_page import KeysPage
from tests.server.console.requests import CONSOLE, base64, send

pytestmark = pytest.mark.slow

expect = pytest.importorskip("playwright.sync_api").expect

#: The settings that the console's guide asks for.
SERVER = """
server {{
    listen 127.0.0.1:{port} ssl;
    ssl_certificate {pair.cert};
    ssl_certificate_key {pair.key};
    location /etcd/ui/ {{
        proxy_pass {etcd.client_url}/ui/;
        proxy_ssl_verify on;
        proxy_ssl_trusted_certificate {etcd.ca_file};
        proxy_ssl_name localhost;
        proxy_set_header Host $http_host;
        proxy_buffering off;
    }}
}}
"""


@pytest.mark.heavy
def test_root_logs_in_edits_watches_and_logs_out(pages: Pages, tmp_path: Path) -> None:
    pair = Authority(tmp_path).issue("proxy", dns=("proxy.test",))
    secret = tmp_path / "secret"
    secret.write_text("root\n")
    port = free_port()
    with (
        Etcd(enable_console=True, root_password_file=str(secret), tls=True) as etcd,
        Client(etcd.client_url, ca_file=etcd.ca_file, user="root", password="root") as client,
        running_nginx(tmp_path, SERVER.format(port=port, pair=pair, etcd=etcd), port),
    ):
        page = pages.open(ignore_https_errors=True)  # the browser does not know the test's CA
        base = f"https://proxy.test:{port}/etcd/ui/"
        keys = KeysPage(page, etcd)
        page.goto(base)
        with page.expect_response("**/auth/authenticate") as login:
            keys.log_in("root", "root")
        headers = {**CONSOLE, "Authorization": login.value.json()["token"]}
        expect(page.locator("h1")).to_have_text("The cluster is healthy")

        for api in ("v2", "v3"):
            page.goto(f"{base}#/keys?api={api}")
            keys.click("New key")
            page.get_by_role("textbox", name="Key").fill("/app/k")
            keys.editor.fill(f"in {api}")
            keys.click("Save")
            expect(keys.value).to_have_text(f"in {api}")

        # Only a stream that the proxy does not buffer fills this list.
        page.goto(f"{base}#/keys?api=v3&f=/app/")
        keys.click("Watch")
        expect(page.get_by_text("Watching.")).to_be_visible()
        client.put("/app/streamed", "value")
        expect(page.get_by_role("table", name="Changes")).to_contain_text("streamed")
        screenshot(page, "behind-tls-and-nginx")

        keys.log_out()
        assert page.url == base
        body = {"key": base64("/app/k")}
        tls = ssl.create_default_context(cafile=etcd.ca_file)
        assert send(etcd.client_url, "POST", "/v3/kv/range", headers, body, tls=tls).status == 401
