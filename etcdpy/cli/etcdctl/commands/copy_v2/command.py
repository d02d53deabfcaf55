"""The `copy-v2` command: its flags, and the v3 key that each v2 node becomes."""

import math
import os
import posixpath
from collections.abc import Iterator
from functools import partial
from itertools import chain
from typing import Final

from etcdpy.base.go.grpc_codes import Code
from etcdpy.cli.common.http1 import Server
from etcdpy.cli.common.v2_client import V2Client
from etcdpy.cli.etcdctl.client.connection import Client
from etcdpy.cli.etcdctl.commands.copy_v2.leases import TTL_S_MAX, Leases
from etcdpy.cli.etcdctl.commands.copy_v2.listing import Node
from etcdpy.cli.etcdctl.commands.copy_v2.report import Outcome, Report
from etcdpy.cli.etcdctl.commands.copy_v2.source import ServerClock, Source
from etcdpy.cli.etcdctl.commands.copy_v2.writer import Item, Writer
from etcdpy.cli.etcdctl.errors import ArgumentsError, CallError, CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.output.prompts import read_password
from etcdpy.cli.etcdctl.output.terminal import printable
from etcdpy.http.grpc.endpoints import Endpoint
from etcdpy.pb.messages.auth import AuthStatusResponse
from etcdpy.pb.messages.kv import RangeResponse
from etcdpy.pb.requests import RangeRequest

#: etcd sends nothing until it has built the whole listing, which can exceed the usual timeout.
_SILENCE_S: Final = 60.0
_UNPROTECTED: Final = (
    "nothing was copied, because the v2 keys need a login, but every client could read and change"
    " the copies. Enable v3 authentication in the destination, or pass --allow-unprotected"
)


def copy_v2(invocation: Invocation) -> None:
    """Copy a v2 key or directory into v3 keys."""
    (typed,) = invocation.arguments
    options = invocation.options
    output = invocation.output
    if output.format_name not in ("simple", "json", "text-json"):
        raise output.unsupported_format_error()
    is_dry_run = options.is_on("dry-run")
    report = Report(is_json=output.format_name != "simple", is_dry_run=is_dry_run)
    path = posixpath.normpath("/" + typed.strip("/"))
    source = _source_of(invocation)
    client = invocation.client
    client.connect()
    needs_protection = source.client.login and not options.is_on("allow-unprotected")
    if needs_protection and source.has_auth() and not _is_protected(client):
        raise CtlError(_UNPROTECTED)
    inherited = source.find_inherited_expiry(path, report.warn)
    needs_hidden = not options.is_on("without-other-hidden-keys")
    with source.subtree(path, inherited, needs_hidden=needs_hidden) as nodes:
        clock = ServerClock()
        root = next(nodes)
        dest_prefix = options.text("dest-prefix") if "dest-prefix" in options.given else None
        destination = _destination_of(root, dest_prefix)
        leases = Leases(client, clock, destination)
        overwrites = options.is_on("overwrite")
        writer = Writer(client, leases, report, overwrites=overwrites, is_dry_run=is_dry_run)
        try:
            for item in _items(source, root, nodes, destination, clock=clock, report=report):
                writer.add(item)
            writer.flush()
        except CtlError:
            report.end(is_complete=False)
            raise
    report.end(is_complete=True)
    if count := report.failed_count:
        raise CtlError(f"{count} of the keys {'cannot be' if is_dry_run else 'were not'} copied")


def _is_protected(client: Client) -> bool:
    """Return whether the v3 keys of the connected cluster need a login. Raises: CallError."""
    credentials = client.transport.credentials
    has_got_token = credentials.can_log_in and credentials.metadata
    if has_got_token:
        return True
    try:
        if client.call("Auth/AuthStatus", b"", AuthStatusResponse).enabled:
            return True
        # If only v2 has authentication, the status hides that, but a read is denied.
        client.call("KV/Range", RangeRequest(b"/").encode(), RangeResponse)
    except CallError as error:
        if error.status == Code.PERMISSION_DENIED:  # etcd tells only root
            return True
        if error.status == Code.UNIMPLEMENTED:  # etcd 3.4
            return False
        raise
    return False


def _source_of(invocation: Invocation) -> Source:
    """Return the v2 API that the flags describe. Raises: CtlError."""
    options = invocation.options
    security = invocation.security
    others = options.text("v2-endpoints")
    texts = [text.strip() for text in (others.split(",") if others else invocation.endpoints)]
    parse = partial(Endpoint.parse, has_tls=security.has_tls)
    try:
        endpoints = [text for text in texts if not parse(text).path]
    except ValueError as error:
        raise ArgumentsError(str(error)) from None
    if not endpoints:
        raise ArgumentsError("copy-v2 reads v2 over TCP: give such an address in --v2-endpoints")
    login = options.text("v2-user")
    if login and ":" not in login:
        login += ":" + read_password("Password of the v2 user: ")
    elif "v2-user" not in options.given and security.user and not others:
        # The password of --user is not sent to --v2-endpoints, which may be another cluster.
        login = f"{security.user}:{security.password}"
    silence_s = invocation.timeout_s if "command-timeout" in options.given else _SILENCE_S
    client = V2Client(
        endpoints, lambda text: Server.of(parse(text), security.tls), os.fsencode(login)
    )
    return Source(client, silence_s)


def _destination_of(root: Node, dest_prefix: str | None) -> bytes:
    """Return the v3 key for a v2 key, or the prefix of the v3 keys for a directory."""
    name = root.key if dest_prefix is None else dest_prefix
    is_prefix = not name or name.endswith("/")
    if root.value is None:
        return os.fsencode(name if is_prefix else f"{name}/")
    if is_prefix:
        name += posixpath.basename(root.key)
    return os.fsencode(name)


def _items(
    source: Source,
    root: Node,
    nodes: Iterator[Node],
    destination: bytes,
    *,
    clock: ServerClock,
    report: Report,
) -> Iterator[Item]:
    """Yield the keys to write, and report the nodes that cannot be copied exactly."""
    root_length = len(root.key.rstrip("/")) + 1
    for node in chain([root], nodes):
        name = node.key.encode()
        if node.value is None:
            if not node.has_children and node.key != "/":
                report.add(Outcome.EMPTY_DIRECTORY, name)
            continue
        if "key" in node.lossy_fields:
            report.add(Outcome.INVALID_NAME, name)
            continue
        value = source.find_exact_value(node.key) if node.lossy_fields else node.value.encode()
        if value is None:
            value = node.value.encode()
            report.warn(f"{printable(name)} is not UTF-8: v2 returns U+FFFD for each invalid byte")
        end_s = None
        if node.expiry and node.expiry.ttl_s + 2 > TTL_S_MAX:  # rounding adds up to two seconds
            report.warn(f"the TTL of {printable(name)} is too long for a lease: it will not expire")
        elif node.expiry:
            clock.learn(node.expiry)
            end_s = math.ceil(node.expiry.time_s)
        yield Item(destination + node.key[root_length:].encode(), value, end_s)
