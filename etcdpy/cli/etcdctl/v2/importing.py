"""`import --snap`: writes the keys of an etcd 0.4 snapshot to a cluster, as etcdctl 2.x does.

A snapshot is the key tree as JSON. etcd 0.4 stores it base64-encoded, after a checksum.
Source: spec/v2/etcdctl2.md section 8.
"""

import copy
import json
import math
import time
from base64 import b64decode
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from threading import Event
from typing import Any, Final, NamedTuple

from etcdpy.base.go.os_errors import describe_error
from etcdpy.cli.etcdctl.errors import ArgumentsError, CtlError
from etcdpy.cli.etcdctl.parsing.edit_table import IMPORT_FLAGS
from etcdpy.cli.etcdctl.v2.client import Client, V2Request
from etcdpy.cli.etcdctl.v2.command_table import SNAPSHOT_FLAGS
from etcdpy.cli.etcdctl.v2.deep_keys import check_levels
from etcdpy.cli.etcdctl.v2.invocation import Invocation
from etcdpy.cli.etcdctl.v2.keys import encode_form, request_keys, target_of

#: Shorter TTLs are raised to this value, to give their clients time to find the new cluster.
_TTL_S_MIN: Final = 300
_NO_EXPIRY: Final = "0001-01-01T00:00:00Z"
_CHECKSUM_DIGITS: Final = 8
#: Each writer has a connection, so a larger `-c` would only exhaust descriptors.
_WRITERS_MAX: Final = 100

Node = dict[str, Any]


class _Key(NamedTuple):
    name: str
    value: str
    ttl_s: int  # 0 means no expiry


def import_keys(invocation: Invocation) -> None:
    """Import the file that the argument names, or else the snapshot that `--snap` names."""
    given = invocation.options.given
    if "snap" in given and invocation.arguments:
        raise ArgumentsError("import takes either a file from export or --snap, not both")
    is_snapshot = "snap" in given or not invocation.arguments
    for flag in IMPORT_FLAGS if is_snapshot else SNAPSHOT_FLAGS:
        if flag.name in given and flag.name != "c":
            needed = "a file from export, without --snap" if is_snapshot else "--snap"
            raise ArgumentsError(f"--{flag.name} needs {needed}")
    writer_count = min(invocation.options.number("c"), _WRITERS_MAX)
    if writer_count < 1:
        raise CtlError(f"-c must be at least 1, got {writer_count}")
    if is_snapshot:
        _import_snapshot(invocation, writer_count)
    else:
        from etcdpy.cli.etcdctl.v2 import trees

        trees.import_file(invocation, writer_count if "c" in given else None)


def _import_snapshot(invocation: Invocation, writer_count: int) -> None:
    """Import all keys. `--without-other-hidden-keys` leaves out some."""
    from concurrent.futures import ThreadPoolExecutor  # it imports `logging`

    name = invocation.options.text("snap")
    if not name:
        raise CtlError("no snapshot file provided (use --snap)")
    try:
        root = _read(Path(name).read_bytes())
    except OSError:
        raise CtlError(f"cannot read snapshot file {name}") from None
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise CtlError(f"cannot recover the snapshot file: {describe_error(error)}") from None
    hidden = invocation.options.value("hidden")
    assert isinstance(hidden, tuple)
    nodes = [root, *(_find(root, path) for path in hidden)]
    with_hidden = not invocation.options.is_on("without-other-hidden-keys")
    names = {key.name for node in nodes for key in _keys_in(node, with_hidden=with_hidden)}
    keys = [key for key in _keys_in(root) if key.name in names]  # with their directories' TTLs
    check_levels(key.name.encode(errors="replace") for key in keys)
    client = invocation.client
    client.deadline_s = None  # a large import can take any amount of time
    failed = Event()
    with ThreadPoolExecutor(writer_count) as pool:
        shares = [keys[first::writer_count] for first in range(writer_count)]
        writers = [pool.submit(_write, client, share, failed) for share in shares if share]
    for writer in writers:
        writer.result()
    print(f"finished importing {len(keys)} keys")


def _write(shared: Client, keys: list[_Key], failed: Event) -> None:
    """Write keys until all are done or any writer has failed. Raises: RequestError."""
    client = copy.copy(shared)
    client.endpoints = list(shared.endpoints)  # each request reorders them
    try:
        for key in keys:
            if not failed.is_set():
                request_keys(
                    client,
                    V2Request("PUT", target_of(key.name, {}), encode_form(key.value, key.ttl_s)),
                )
    except Exception:
        failed.set()
        raise


def _read(data: bytes) -> Node:
    """Return the root of the tree. Raises: ValueError, KeyError, TypeError."""
    if data[_CHECKSUM_DIGITS : _CHECKSUM_DIGITS + 1] == b"\n":
        data = b64decode(json.loads(data[_CHECKSUM_DIGITS:])["state"])
    root: Node = json.loads(data)["Root"]
    list(_keys_in(root))  # validates the whole file before any key is written
    return root


def _find(root: Node, path: str) -> Node:
    """Return the node at a path. Raises: CtlError."""
    node = root
    for name in filter(None, path.split("/")):
        children: dict[str, Node] = node["Children"] or {}
        if name not in children:
            raise CtlError(f"{path} is not in the snapshot")
        node = children[name]
    return node


def _keys_in(node: Node, inherited_ttl_s: int = 0, *, with_hidden: bool = True) -> Iterator[_Key]:
    """Yield the node if it is a key, or else the keys below it.

    Only keys are written, so each gets the shortest TTL of its own and those of its directories.
    """
    own_ttl_s = _ttl_of(node.get("ExpireTime", _NO_EXPIRY))
    ttl_s = min(filter(None, (inherited_ttl_s, own_ttl_s)), default=0)
    if node["Children"] is None:
        yield _Key(node["Path"], node["Value"], ttl_s)
        return
    for name, child in sorted(node["Children"].items()):
        if with_hidden or not name.startswith("_"):
            yield from _keys_in(child, ttl_s, with_hidden=with_hidden)


def _ttl_of(end: str) -> int:
    """Return the TTL in seconds for an expiry time. Raises: ValueError."""
    if end == _NO_EXPIRY:
        return 0
    moment = datetime.fromisoformat(end)
    left_s = moment.replace(tzinfo=moment.tzinfo or UTC).timestamp() - time.time()
    return max(_TTL_S_MIN, math.ceil(left_s))
