"""`S3Target` with a scripted server: what it sends, and the failures that a real one rarely has."""

import base64
import hashlib
import logging
import subprocess
import sys
import threading
import traceback
from collections.abc import Iterator
from http.client import HTTPMessage
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import NamedTuple

import pytest
from botocore.retries.standard import ExponentialBackoff
from botocore.session import Session

from etcdpy.backup import s3
from etcdpy.backup.s3 import ATTEMPTS_MAX, DELETE_COUNT_MAX, S3Target
from etcdpy.backup.target import BackupError
from tests.harness.process import ROOT
from tests.harness.seaweedfs import s3_environment


class Request(NamedTuple):
    method: str
    path: str
    headers: HTTPMessage
    body: bytes


class Response(NamedTuple):
    status: int = 200
    body: str = ""
    missing_bytes: int = 0  # announced, but not sent


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: "Scripted"

    def respond(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append(Request(self.command, self.path, self.headers, body))
        response = self.server.responses.pop(0)
        self.send_response_only(response.status)
        self.send_header("Content-Length", str(len(response.body) + response.missing_bytes))
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(response.body.encode())

    do_GET = do_PUT = do_POST = do_DELETE = respond


class Scripted(HTTPServer):
    """Sends `responses` in order, and keeps the requests."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.responses: list[Response] = []
        self.requests: list[Request] = []
        self.address = f"127.0.0.1:{self.server_port}"


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch) -> Iterator[Scripted]:
    monkeypatch.setattr(ExponentialBackoff, "delay_amount", lambda *_: 0.0)
    with Scripted() as scripted, s3_environment(f"http://{scripted.address}"):
        thread = threading.Thread(target=scripted.serve_forever, args=(0.01,))
        thread.start()
        yield scripted
        scripted.shutdown()
        thread.join()
        monkeypatch.undo()  # before the environment is restored


@pytest.fixture
def target(server: Scripted) -> S3Target:
    return S3Target("bucket", "p")


def error(status: int, code: str) -> Response:
    return Response(status, f"<Error><Code>{code}</Code><Message>two\nlines</Message></Error>")


def page(*names: str, end: str = "<IsTruncated>false</IsTruncated>") -> Response:
    rest = "<Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified>"
    contents = "".join(f"<Contents><Key>p/{name}</Key>{rest}</Contents>" for name in names)
    return Response(body=f"<ListBucketResult>{contents}{end}</ListBucketResult>")


def truncated(token: str) -> str:
    return f"<IsTruncated>true</IsTruncated><NextContinuationToken>{token}</NextContinuationToken>"


def deleted(**codes: str) -> Response:
    errors = (f"<Error><Key>p/{k}</Key><Code>{code}</Code></Error>" for k, code in codes.items())
    return Response(body=f"<DeleteResult>{''.join(errors)}</DeleteResult>")


def test_opening_a_target_does_not_import_the_library(server: Scripted) -> None:
    code = (
        "import sys; from etcdpy.backup.opening import open_target; open_target('s3://b/p');"
        "sys.exit('botocore' in sys.modules)"
    )
    subprocess.run([sys.executable, "-c", code], cwd=ROOT, check=True)


def test_requests_use_only_what_compatible_servers_support(
    server: Scripted, target: S3Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("AWS_REGION", "garage")
    server.responses = [Response(), error(500, "InternalError"), deleted()]
    target.put("a", b"data")
    target.delete(["a"])
    put = server.requests[0]
    assert (put.path, put.body) == ("/bucket/p/a", b"data")
    assert [name for name in put.headers if "checksum" in name.lower()] == []
    assert "/garage/s3/" in put.headers["Authorization"]
    for request in server.requests:
        md5 = base64.b64encode(hashlib.md5(request.body).digest()).decode()
        assert request.headers.get_all("Content-MD5") == [md5]


def test_retries_are_limited(server: Scripted, target: S3Target) -> None:
    server.responses = [error(503, "SlowDown")] * (2 * ATTEMPTS_MAX - 1) + [Response()]
    with pytest.raises(BackupError) as caught:
        target.put("a", b"data")
    expected = "cannot write s3://bucket/p/a: the server responded with SlowDown two lines"
    assert (str(caught.value), len(server.requests)) == (expected, ATTEMPTS_MAX)
    target.put("a", b"data")
    assert server.requests[-1].body == b"data"


def test_a_long_error_message_is_cut(server: Scripted, target: S3Target) -> None:
    server.responses = [error(400, "Long" * 1000)]
    with pytest.raises(BackupError, match=r"responded with (Long){50}$"):
        target.get("a")


def test_an_interrupted_download_is_repeated(server: Scripted, target: S3Target) -> None:
    server.responses = [Response(200, "da", 2)] * (2 * ATTEMPTS_MAX - 1) + [Response(200, "data")]
    with pytest.raises(BackupError, match="sent an incomplete response"):
        target.get("a")
    assert target.get("a") == b"data"


def test_a_listing_fetches_each_page_when_it_is_needed(server: Scripted, target: S3Target) -> None:
    server.responses = [
        page("f/", "f/1", end=truncated("a")),
        page(end=truncated("b")),
        page("f/2"),
    ]
    listing = target.list_objects("f")
    assert (next(listing).name, len(server.requests)) == ("f/1", 1)
    assert [found.name for found in listing] == ["f/2"]
    assert "continuation-token=b" in server.requests[-1].path


def test_a_faulty_listing_is_an_error(server: Scripted, target: S3Target) -> None:
    for responses, cause in (
        ([page("f/1", end=truncated(""))], "incomplete"),
        ([page(end=truncated("a"))] * 2, "incomplete"),
        ([Response(body="<html>a web server</html>")], "incomplete"),
        ([page("f/2", "f/1")], "not sorted"),
    ):
        server.responses = responses
        with pytest.raises(BackupError, match=f"cannot list s3://bucket/p/f.*{cause}"):
            list(target.list_objects("f"))


def test_deletes_are_batched_and_report_single_objects(server: Scripted, target: S3Target) -> None:
    server.responses = [deleted(a="NoSuchKey"), deleted(b="AccessDenied", c="AccessDenied")]
    with pytest.raises(BackupError, match="p/b and 1 more objects: access is denied"):
        target.delete(["a"] * DELETE_COUNT_MAX + ["b", "c"])
    assert [request.body.count(b"<Key>") for request in server.requests] == [DELETE_COUNT_MAX, 2]


def test_a_server_without_batch_deletes_gets_single_ones(
    server: Scripted, target: S3Target
) -> None:
    server.responses = [error(501, "NotImplemented"), error(404, "NoSuchKey"), Response(204)]
    target.delete(["a", "b"])
    expected = [("DELETE", "/bucket/p/a"), ("DELETE", "/bucket/p/b")]
    assert [request[:2] for request in server.requests[1:]] == expected


def test_a_silent_or_absent_server_is_named(
    server: Scripted, target: S3Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(s3, "READ_TIMEOUT_S", 0.02)
    server.shutdown()
    with pytest.raises(BackupError, match=f"{server.address} did not respond in time"):
        target.get("a")
    server.server_close()
    with pytest.raises(
        BackupError, match=f"connect to http://{server.address}: connection refused"
    ):
        target.get("a")


def test_credentials_that_appear_later_are_found(server: Scripted, target: S3Target) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Session, "get_credentials", lambda _: None)
        with pytest.raises(BackupError, match="no credentials were found: set AWS_ACCESS_KEY_ID"):
            target.get("a")
    server.responses = [Response(body="data")]
    assert target.get("a") == b"data"


@pytest.mark.parametrize(
    ("variable", "value", "cause"),
    [
        ("AWS_SESSION_TOKEN", "hush", "access is denied"),
        ("AWS_SESSION_TOKEN", "hush\n", "line breaks"),
        ("AWS_ENDPOINT_URL", "user:hush@{address}", "check AWS_ENDPOINT_URL"),
    ],
)
def test_errors_and_debug_logs_show_no_secret(
    server: Scripted,
    target: S3Target,
    monkeypatch: pytest.MonkeyPatch,
    caplog: pytest.LogCaptureFixture,
    *,
    variable: str,
    value: str,
    cause: str,
) -> None:
    caplog.set_level(logging.DEBUG)
    monkeypatch.setenv(variable, value.format(address=server.address))
    server.responses = [error(403, "AccessDenied")]
    with pytest.raises(BackupError, match=cause) as caught:
        target.get("a")
    assert "hush" not in "".join(traceback.format_exception(caught.value)) + caplog.text
