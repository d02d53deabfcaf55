"""`S3Target` with a scripted server: its requests, and failures that are rare on a real one."""

import base64
import hashlib
import logging
import subprocess
import sys
import traceback
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest
from botocore.retries.standard import ExponentialBackoff
from botocore.session import Session

from etcdpy.server.backup import s3
from etcdpy.server.backup.archive import Archive
from etcdpy.server.backup.s3 import ATTEMPTS_MAX, DELETE_COUNT_MAX, S3Target
from etcdpy.server.backup.target import BackupError, MissingObjectError
from tests.harness.process import ROOT
from tests.server.backup.scripted_s3 import (
    COMPLETE,
    MODIFIED,
    TRUNCATED,
    Request,
    Response,
    Scripted,
    serving,
    truncated,
)
from tests.server.restore.continuous.backups import at_index, restored_index, usual_source


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch) -> Iterator[Scripted]:
    monkeypatch.setattr(ExponentialBackoff, "delay_amount", lambda *_: 0.0)
    with serving() as scripted:
        yield scripted
        monkeypatch.undo()  # before the environment is restored


@pytest.fixture
def target(server: Scripted) -> S3Target:
    return S3Target("bucket", "p")


def error(status: int, code: str) -> Response:
    return Response(status, f"<Error><Code>{code}</Code><Message>two\nlines</Message></Error>")


def page(*names: str, end: str = COMPLETE) -> Response:
    rest = f"<Size>1</Size>{MODIFIED}"
    contents = "".join(f"<Contents><Key>p/{name}</Key>{rest}</Contents>" for name in names)
    return Response(body=f"<ListBucketResult>{contents}{end}</ListBucketResult>")


def deleted(**codes: str) -> Response:
    errors = (f"<Error><Key>p/{k}</Key><Code>{code}</Code></Error>" for k, code in codes.items())
    return Response(body=f"<DeleteResult>{''.join(errors)}</DeleteResult>")


def test_opening_a_target_does_not_import_the_library(server: Scripted) -> None:
    code = (
        "import sys; from etcdpy.server.backup.opening import open_target; open_target('s3://b/p');"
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


def test_a_long_error_message_is_truncated(server: Scripted, target: S3Target) -> None:
    server.responses = [error(400, "Long" * 1000)]
    with pytest.raises(BackupError, match=r"responded with (Long){50}$"):
        target.get("a")


def test_an_interrupted_download_is_repeated(server: Scripted, target: S3Target) -> None:
    server.responses = [Response(200, "da", 2)] * (2 * ATTEMPTS_MAX - 1) + [Response(200, "data")]
    with pytest.raises(BackupError, match="sent an incomplete response"):
        target.get("a")
    assert target.get("a") == b"data"


def test_a_sorted_listing_fetches_no_page_beyond_its_end(
    server: Scripted, target: S3Target
) -> None:
    server.responses = [
        page("f/", "f/1", end=truncated("a")),
        page(end=truncated("b")),
        page("f/2", "f/3", end=truncated("c")),
    ]
    assert [found.name for found in target.list_objects("f", before="f/3")] == ["f/1", "f/2"]
    assert len(server.requests) == 3
    assert "continuation-token=b" in server.requests[-1].path


@pytest.mark.slow
@pytest.mark.parametrize(
    "pages",
    [
        ["3210"],
        ["02", "13"],  # each page looks sorted
        ["41", "23", "32"],  # rclone starts over if the last object of a page has been removed
    ],
)
def test_an_unsorted_listing_is_sorted(
    server: Scripted, target: S3Target, pages: list[str]
) -> None:
    *first, last = ([f"f/{digit}" for digit in digits] for digits in pages)
    server.responses = [*(page(*one, end=truncated(one[0])) for one in first), page(*last)]
    assert [one.name for one in target.list_objects("f", "f/0", "f/4")] == ["f/1", "f/2", "f/3"]


def test_a_backup_is_restored_from_a_server_that_does_not_sort(
    server: Scripted, target: S3Target, tmp_path: Path
) -> None:
    def respond(request: Request) -> Response:
        url = urlsplit(request.path)
        if not url.query:
            return Response(body=(tmp_path / url.path.removeprefix("/bucket/")).read_bytes())
        query = {name: value for name, (value,) in parse_qs(url.query).items()}
        paths = sorted((tmp_path / query["prefix"]).iterdir(), reverse=True)
        end = int(query.get("continuation-token", 0)) + 2
        body = truncated(str(end)) if end < len(paths) else COMPLETE
        for path in paths[end - 2 : end]:
            key = path.relative_to(tmp_path)
            size = path.stat().st_size
            folder = f"<CommonPrefixes><Prefix>{key}/</Prefix></CommonPrefixes>"
            file = f"<Contents><Key>{key}</Key><Size>{size}</Size>{MODIFIED}</Contents>"
            body += folder if path.is_dir() else file
        return Response(body=f"<ListBucketResult>{body}</ListBucketResult>")

    source = usual_source(tmp_path / "p")
    source.archive = Archive(target, None)
    server.respond = respond
    assert restored_index(source) == 50
    assert restored_index(source, at_index(25)) == 25


def test_a_faulty_listing_is_an_error(server: Scripted, target: S3Target) -> None:
    for responses, cause in (
        ([page(end=truncated(""))], "incomplete"),
        ([page("f/", end=truncated(""))] * 2, "incomplete"),
        ([page(end=truncated("a"))] * 2, "incomplete"),
        ([Response(body="<html>a web server</html>")], "incomplete"),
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
    for rejection in (
        error(501, "NotImplemented"),
        error(400, "InvalidArgument"),  # Google Cloud Storage
        error(400, "MalformedXML"),  # Ceph with a lower limit for a batch
        error(405, "MethodNotAllowed"),
        Response(405, "<html><body>405 Not Allowed<hr></body></html>"),  # a reverse proxy
    ):
        server.responses = [rejection, error(404, "NoSuchKey"), Response(204)]
        target.delete(["a", "b"])
        expected = [("DELETE", "/bucket/p/a"), ("DELETE", "/bucket/p/b")]
        assert [request[:2] for request in server.requests[-2:]] == expected


def test_single_deletes_end_at_the_first_failure(server: Scripted, target: S3Target) -> None:
    server.responses = [error(400, "InvalidArgument"), Response(204), error(403, "AccessDenied")]
    with pytest.raises(BackupError, match="remove s3://bucket/p/b: access is denied"):
        target.delete(["a", "b", "c"])


@pytest.mark.slow
def test_replaced_credentials_are_read_after_any_rejection(
    server: Scripted, target: S3Target, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    path = tmp_path / "credentials"
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(path))
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY")
    rejections = [
        [error(401, "Unauthorized")] * 2,  # Cloudflare R2
        [Response(401)] * 2,
        [error(403, "InvalidTokenId")] * 2,  # MinIO
        [error(400, "TokenRefreshRequired")] * 2,
        [deleted(a="AccessDenied")],
        [deleted(a="InternalError")],
    ]
    for number, responses in enumerate(rejections):
        path.write_text(f"[default]\naws_access_key_id=key{number}\naws_secret_access_key=dummy\n")
        server.responses = responses
        with pytest.raises(BackupError):
            target.delete(["a"])
        assert f"Credential=key{number}/" in server.requests[-1].headers["Authorization"]


def test_a_throttled_request_is_repeated(
    server: Scripted, target: S3Target, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(s3, "THROTTLED_DELAY_S", 0.0)
    server.responses = [error(429, "TooManyRequests"), Response(408), Response(body="data")]
    assert target.get("a") == b"data"
    server.responses = [error(429, "TooManyRequests")] * ATTEMPTS_MAX
    with pytest.raises(BackupError, match="TooManyRequests"):
        target.delete(["a"])
    assert len(server.requests) == 2 * ATTEMPTS_MAX


def test_the_404_of_a_proxy_is_not_a_missing_object(server: Scripted, target: S3Target) -> None:
    """Retention removes the chunks of a checkpoint that is missing."""
    server.responses = [Response(404, "404 page not found")]
    with pytest.raises(BackupError, match="404 Not Found") as caught:
        target.get("a")
    assert not isinstance(caught.value, MissingObjectError)


def test_a_proxy_that_limits_uploads_is_named(server: Scripted, target: S3Target) -> None:
    server.responses = [Response(413, "<html>Request Entity Too Large<hr></html>")]
    with pytest.raises(BackupError, match="limits the size of requests"):
        target.put("a", b"data")


@pytest.mark.parametrize(
    "first",
    [[page("f/1", end=truncated(""))], [error(501, "NotImplemented"), page("f/1", end=TRUNCATED)]],
)
def test_a_server_without_continuation_tokens_is_listed_with_markers(
    server: Scripted, target: S3Target, first: list[Response]
) -> None:
    server.responses = [*first, page("f/2", end=TRUNCATED), page("f/3")]
    assert [found.name for found in target.list_objects("f", "f/0")] == ["f/1", "f/2", "f/3"]
    queries = [parse_qs(urlsplit(request.path).query) for request in server.requests[1:]]
    markers = [["p/f/0"], ["p/f/1"], ["p/f/2"]][-len(queries) :]
    assert [query["marker"] for query in queries] == markers
    assert not any("list-type" in query for query in queries)


def test_no_such_key_is_an_empty_listing_only_if_the_bucket_can_be_listed(
    server: Scripted, target: S3Target
) -> None:
    server.responses = [error(404, "NoSuchKey"), page("other")]
    assert list(target.list_objects("f")) == []
    server.responses = [error(404, "NoSuchKey")] * 2
    with pytest.raises(BackupError, match="AWS_ENDPOINT_URL must not contain the bucket"):
        target.list_folders()
    server.responses = [page("f/1", end=truncated("a")), error(404, "NoSuchKey")]
    with pytest.raises(BackupError, match="cannot list"):
        list(target.list_objects("f"))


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


@pytest.mark.parametrize("source", ["variables", "file", "incomplete"])
def test_a_lasting_failure_creates_no_session_per_attempt(
    server: Scripted, target: S3Target, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, source: str
) -> None:
    if source != "variables":
        monkeypatch.delenv("AWS_SECRET_ACCESS_KEY")
    if source == "file":
        path = tmp_path / "credentials"
        path.write_text("[default]\naws_access_key_id=key\naws_secret_access_key=dummy\n")
        monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(path))
        monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    sessions = []
    create = Session.__init__
    monkeypatch.setattr(Session, "__init__", lambda *given: sessions.append(create(*given)))
    for status in (400, 403, 400):
        server.responses = [error(status, "ExpiredToken")] * ATTEMPTS_MAX
        with pytest.raises(BackupError):
            target.get("a")
    assert len(sessions) == 1


def test_a_profile_with_a_role_recovers_from_a_rejection(
    server: Scripted, target: S3Target, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    config = tmp_path / "config"
    config.write_text(
        "[default]\nrole_arn=arn:aws:iam::123456789012:role/backup\nsource_profile=base\n"
        "[profile base]\naws_access_key_id=key\naws_secret_access_key=dummy\n"
    )
    monkeypatch.setenv("AWS_CONFIG_FILE", str(config))
    monkeypatch.setenv("AWS_ENDPOINT_URL_STS", f"http://{server.address}")
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY")
    role = Response(
        body="<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>role</AccessKeyId>"
        "<SecretAccessKey>dummy</SecretAccessKey><SessionToken>dummy</SessionToken><Expiration>"
        "2999-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>"
    )
    server.responses = [role, error(403, "AccessDenied"), role, Response(body="data")]
    with pytest.raises(BackupError, match="AccessDenied"):
        target.get("a")
    assert target.get("a") == b"data"


def test_replaced_credentials_of_a_process_are_read(
    server: Scripted, target: S3Target, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    config = tmp_path / "config"
    output = tmp_path / "output"
    config.write_text(f"[default]\ncredential_process=cat {output}\n")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(config))
    monkeypatch.delenv("AWS_ACCESS_KEY_ID")
    monkeypatch.delenv("AWS_SECRET_ACCESS_KEY")
    for key in ("old", "new"):
        output.write_text(f'{{"Version": 1, "AccessKeyId": "{key}", "SecretAccessKey": "dummy"}}')
        server.responses = [error(403, "ExpiredToken")] * ATTEMPTS_MAX
        with pytest.raises(BackupError):
            target.get("a")
        assert f"Credential={key}/" in server.requests[-1].headers["Authorization"]
