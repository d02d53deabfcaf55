"""Chooses the target for a backup URL."""

import re
from importlib.util import find_spec
from urllib.parse import unquote

from etcdpy.base.errors import ConfigError
from etcdpy.server.backup.directory import DirectoryTarget
from etcdpy.server.backup.target import Target

_URL = re.compile(r"([A-Za-z][A-Za-z0-9+.-]*)://([^/]*)(.*)", re.DOTALL)
_BUCKET = re.compile(r"[A-Za-z0-9._-]{1,255}")
_EXPECTED = "use a directory or s3://bucket/prefix"


def open_target(url: str) -> Target:
    """Return the target for a backup URL, without I/O. Raises: ConfigError."""
    bucket, path = parse_backup_url(url)
    if not bucket:
        return DirectoryTarget(path)
    if find_spec("boto3") is None:
        raise ConfigError("a backup URL with s3:// needs boto3: install etcdpy with the s3 extra")
    from etcdpy.server.backup.s3 import S3Target  # noqa: PLC0415 - it needs the extra

    return S3Target(bucket, path)


def parse_backup_url(url: str) -> tuple[str, str]:
    """Return the bucket and the prefix of `s3://`, or "" and the path of a directory or `file://`.

    Raises: ConfigError, whose message does not repeat the URL, since it may contain a password.
    """
    match = _URL.fullmatch(url)
    if match is None:
        if not url or url.lower().startswith("s3:") or "\0" in url:
            raise ConfigError(f"the backup URL is malformed: {_EXPECTED}")
        return "", url
    scheme = match[1].lower()
    host = match[2]
    path = match[3]
    if scheme == "file":
        if host not in ("", "localhost") or not path:
            raise ConfigError("a backup URL with file:// needs an absolute path: file:///path")
        return "", unquote(path)
    if scheme != "s3":
        raise ConfigError(
            f"the backup URL has the scheme {scheme}: {_EXPECTED}, and set AWS_ENDPOINT_URL for"
            " another S3 server"
        )
    if not _BUCKET.fullmatch(host) or "?" in path:
        raise ConfigError(
            "the backup URL must be s3://bucket/prefix: set the server in AWS_ENDPOINT_URL, and the"
            " credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
        )
    return host, "/".join(filter(None, path.split("/")))
