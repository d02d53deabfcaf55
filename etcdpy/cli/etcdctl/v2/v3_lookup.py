"""Finds a hint for a key that is missing from v2 but exists in the v3 store of the same server."""

import json
import os
from base64 import b64encode
from typing import Final

from etcdpy.cli.common.http1 import HttpError
from etcdpy.cli.common.v2_client import parse_json
from etcdpy.cli.etcdctl.output.terminal import printable
from etcdpy.cli.etcdctl.v2.client import Client, V2Request

#: A hint is not worth a long wait.
_TIMEOUT_S: Final = 0.5


def find_hint(client: Client, key: str) -> str:
    """Return a line for stderr if v3 has this key, or keys below it, and otherwise ""."""
    path = key.strip("/")
    # A v2 path means the same with and without its first slash, but a v3 key does not.
    names = dict.fromkeys((key, f"/{path}", path)) if path else {}
    for name in names:
        start = os.fsencode(name)
        if _has_keys(client, start, b""):
            return _hint(f"{printable(name)} exists")
        if _has_keys(client, start + b"/", start + b"0"):  # "0" is the byte after "/"
            return _hint(f"{printable(name)}/ has keys")
    return _hint("there are keys") if not path and _has_keys(client, b"\0", b"\0") else ""


def _hint(what: str) -> str:
    return f"etcdctl: {what} only in the v3 store: set ETCDCTL_API=3 to read it"


def _has_keys(client: Client, start: bytes, end: bytes) -> bool:
    bounds = {"key": b64encode(start).decode(), "range_end": b64encode(end).decode()}
    body = json.dumps(bounds | {"limit": 1, "keys_only": True, "serializable": True})
    try:
        response = client.probe(
            V2Request("POST", "/v3/kv/range", body, "application/json"), _TIMEOUT_S
        )
    except HttpError:
        return False  # the hint is optional
    document = parse_json(response.body)
    return isinstance(document, dict) and bool(document.get("kvs"))
