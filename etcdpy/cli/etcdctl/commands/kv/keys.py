"""`get`, `put`, `del` and `compaction`. `txn` reuses their request builders and formatters.

Source: spec/v3/etcdctl3.md section 8.
"""

import os
import sys
from collections.abc import Callable, Iterable
from typing import Final

from etcdpy.base.go.gotext import go_quote
from etcdpy.base.go.strconv import parse_int
from etcdpy.cli.common.flags import Options
from etcdpy.cli.etcdctl.errors import (
    BAD_FEATURE,
    NOT_FOUND,
    PUT_NEEDS_VALUE,
    ArgumentsError,
    CtlError,
)
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.cli.etcdctl.output.formats import (
    Lines,
    Output,
    header_fields,
    pair_fields,
    readable_lines,
)
from etcdpy.cli.etcdctl.parsing.mistakes import check_range
from etcdpy.pb import requests
from etcdpy.pb.interval import prefix_end
from etcdpy.pb.messages.kv import DeleteRangeResponse, PutResponse, RangeResponse, Response
from etcdpy.pb.requests import CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest

_ORDERS: Final = {
    "": requests.SORT_NONE,
    "ASCEND": requests.SORT_ASCEND,
    "DESCEND": requests.SORT_DESCEND,
}
_TARGETS: Final = {
    "": requests.BY_KEY,
    "CREATE": requests.BY_CREATE,
    "KEY": requests.BY_KEY,
    "MODIFY": requests.BY_MOD,
    "VALUE": requests.BY_VALUE,
    "VERSION": requests.BY_VERSION,
}
_FROM_KEY_END: Final = b"\0"
#: Output formats that can print a range part by part.
_INCREMENTAL: Final = ("simple", "jsonl", "k8s")


def get(invocation: Invocation) -> None:
    """Print a key or a range of keys."""
    options = invocation.options
    request = range_request(invocation.arguments, options)
    output = invocation.output
    if options.is_on("count-only") and output.format_name != "fields":
        raise ArgumentsError("--count-only is only for `--write-out=fields`")
    if options.is_on("reveal") and output.format_name != "k8s":
        raise ArgumentsError("--reveal is only for `--write-out=k8s`")
    for name in ("print-value-only", "raw", "tree"):
        if options.is_on(name) and output.format_name != "simple":
            raise ArgumentsError(f"{name} is only for `--write-out=simple`")
        if name != "tree" and options.is_on(name) and options.is_on("tree"):
            raise ArgumentsError(f"`--tree` and `--{name}` cannot be set at the same time")
    if options.is_on("raw") and options.is_on("keys-only"):
        raise ArgumentsError("`--raw` and `--keys-only` cannot be set at the same time")
    if options.is_on("tree") and not _is_by_key(request):
        raise ArgumentsError("`--tree` needs the keys in ascending key order")
    has_keys = False
    show = _display(invocation, request)
    for response in _responses(invocation, request):
        # `count` covers the whole range, including keys that the revision filters removed.
        has_keys = has_keys or bool(response.count if request.count_only else response.kvs)
        show(response)
    if not has_keys and sys.stdout.isatty() and sys.stderr.isatty():
        from etcdpy.cli.etcdctl.commands.kv import v2_lookup

        v2_lookup.hint_if_in_v2(invocation, invocation.arguments[0])
    if options.is_on("must-exist") and not has_keys:
        raise CtlError(f"there is no key {go_quote(invocation.arguments[0])}", NOT_FOUND)


def _responses(invocation: Invocation, request: RangeRequest) -> Iterable[RangeResponse]:
    """Return the range in pages if the output allows it, or as one response. Raises: CallError."""
    from etcdpy.cli.etcdctl.client.pages import fetch_range, pages  # `put` starts faster without

    options = invocation.options
    format_name = invocation.output.format_name
    # `--tree` looks past the end of a page with an unfiltered Range request. With `--stream` or a
    # filter, that request could return different keys, so the whole range is read at once.
    needs_single_response = format_name not in _INCREMENTAL or (
        options.is_on("tree") and (options.is_on("stream") or request.has_filters)
    )
    if options.is_on("stream"):
        from etcdpy.cli.etcdctl.commands.kv import range_stream

        parts: Iterable[RangeResponse] = range_stream.parts(invocation, request)
        return [range_stream.merge(parts)] if needs_single_response else parts
    is_for_json = format_name in ("jsonl", "text-json")
    if needs_single_response or not _is_by_key(request):
        return [fetch_range(invocation.client, request, 0 if is_for_json else None)]
    return pages(invocation.client, request, is_for_json=is_for_json)


def _is_by_key(request: RangeRequest) -> bool:
    """Return whether the results are in ascending key order."""
    return request.sort_order == requests.SORT_NONE or (
        request.sort_order == requests.SORT_ASCEND and request.sort_target == requests.BY_KEY
    )


def _display(invocation: Invocation, request: RangeRequest) -> Callable[[RangeResponse], None]:
    """Return the function that prints each response."""
    options = invocation.options
    output = invocation.output
    if options.is_on("raw"):
        return lambda response: output.write_raw(kv.value for kv in response.kvs)
    if options.is_on("print-value-only"):
        return lambda response: output.write(output.text(kv.value) for kv in response.kvs)
    if options.is_on("tree"):
        from etcdpy.cli.etcdctl.commands.browse.tree import Tree

        root = os.fsencode(invocation.arguments[0]) if options.is_on("prefix") else b""
        tree = Tree(invocation.client, request, root)
        return lambda response: output.write(tree.lines(response))
    return lambda response: output.show(
        response,
        range_lines(response, output),
        range_fields(response),
        jsonl=readable_lines(response.kvs),
        k8s=_objects(response, reveal=options.is_on("reveal")),
    )


def _objects(response: RangeResponse, *, reveal: bool) -> Lines:
    """Yield the values decoded as Kubernetes objects."""
    from etcdpy.cli.etcdctl.output import kubernetes

    yield from kubernetes.lines(response.kvs, reveal=reveal)


def put(invocation: Invocation) -> None:
    """Store a value."""
    request = put_request(invocation.arguments, invocation.options, sys.stdin.buffer.read)
    if "ttl" in invocation.options.given:
        from etcdpy.cli.etcdctl.commands.concurrency import lease

        request.lease = lease.new_lease(invocation)
    response = invocation.client.call("KV/Put", request.encode(), PutResponse)
    invocation.output.show(response, put_lines(response, invocation.output), put_fields(response))


def delete(invocation: Invocation) -> None:
    """Delete keys."""
    request = delete_request(invocation.arguments, invocation.options)
    client = invocation.client
    has_terminal = bool(request.range_end) and sys.stdin.isatty() and sys.stderr.isatty()
    if has_terminal or invocation.options.given.keys() & {"backup", "dry-run"}:
        from etcdpy.cli.etcdctl.commands.kv import safe_delete

        response = safe_delete.delete(invocation, request)
        if response is None:
            return
    else:
        response = client.call("KV/DeleteRange", request.encode(), DeleteRangeResponse)
    invocation.output.show(
        response, delete_lines(response, invocation.output), delete_fields(response)
    )
    # The root gets no hint, because `rm` cannot delete it.
    key = invocation.arguments[0]
    if not response.deleted and key.strip("/") and sys.stdout.isatty() and sys.stderr.isatty():
        from etcdpy.cli.etcdctl.commands.kv import v2_lookup

        v2_lookup.hint_if_in_v2(invocation, key, "and use rm to delete it")


def compact(invocation: Invocation) -> None:
    """Compact the history up to a revision."""
    (text,) = invocation.arguments
    try:
        request = CompactionRequest(parse_int(text, 10))
    except ValueError as error:
        raise CtlError(str(error)) from None
    request.physical = invocation.options.is_on("physical")
    invocation.client.call("KV/Compact", request.encode(), Response)
    print(f"compacted revision {request.revision}")


# Requests


def range_request(arguments: list[str], options: Options) -> RangeRequest:
    """Build the request for `get`. Raises: CtlError."""
    if not arguments:
        raise ArgumentsError(
            "get command needs one argument as key and an optional argument as range_end"
        )
    if options.is_on("keys-only") and options.is_on("count-only"):
        raise ArgumentsError(
            "`--keys-only` and `--count-only` cannot be set at the same time, choose one"
        )
    key, end = interval(arguments, options)
    request = RangeRequest(key, end)
    request.serializable = is_serializable(options)
    order = options.text("order").upper()
    target = options.text("sort-by").upper()
    if order not in _ORDERS:
        raise CtlError(f"bad sort order {options.text('order')}", BAD_FEATURE)
    if target not in _TARGETS:
        raise CtlError(f"bad sort target {options.text('sort-by')}", BAD_FEATURE)
    request.sort_order = _ORDERS[order]
    request.sort_target = _TARGETS[target]
    if target and not order:
        request.sort_order = requests.SORT_ASCEND
    request.limit = max(0, options.number("limit"))
    request.revision = max(0, options.number("rev"))
    request.keys_only = options.is_on("keys-only")
    request.count_only = options.is_on("count-only")
    modified = _revision_filter(options, "min-mod-rev", "max-mod-rev")
    created = _revision_filter(options, "min-create-rev", "max-create-rev")
    request.min_mod_revision, request.max_mod_revision = modified
    request.min_create_revision, request.max_create_revision = created
    return request


def is_serializable(options: Options) -> bool:
    """Return whether `--consistency` allows a stale read. Raises: CtlError."""
    consistency = options.text("consistency")
    if consistency not in ("l", "s"):
        raise CtlError(f"unknown consistency flag {go_quote(consistency)}", BAD_FEATURE)
    return consistency == "s"


def _revision_filter(options: Options, low_flag: str, high_flag: str) -> tuple[int, int]:
    """Return the lowest and the highest revision of a filter, 0 for none. Raises: CtlError."""
    low = max(0, options.number(low_flag))
    high = max(0, options.number(high_flag))
    if high and low > high:
        raise CtlError(f"--{low_flag}={low} is greater than --{high_flag}={high}", BAD_FEATURE)
    return low, high


def put_request(arguments: list[str], options: Options, read: Callable[[], bytes]) -> PutRequest:
    """Build the request for `put`; `read` supplies a missing value. Raises: CtlError."""
    keeps_value = options.is_on("ignore-value")
    if keeps_value and len(arguments) > 1:
        raise ArgumentsError("put command needs only 1 argument when 'ignore-value' is set")
    try:
        lease = parse_int(options.text("lease"), 16)
    except ValueError as error:
        raise ArgumentsError(f"bad lease ID ({error}), expecting ID in Hex") from None
    value = b""
    if len(arguments) > 1:
        value = os.fsencode(arguments[1])
    elif not keeps_value:
        value = read()
        if not value:
            raise ArgumentsError(PUT_NEEDS_VALUE)
    request = PutRequest(os.fsencode(arguments[0]), value, lease)
    request.prev_kv = options.is_on("prev-kv")
    request.ignore_value = keeps_value
    request.ignore_lease = options.is_on("ignore-lease")
    return request


def delete_request(arguments: list[str], options: Options) -> DeleteRangeRequest:
    """Build the request for `del`. Raises: CtlError."""
    request = DeleteRangeRequest(*interval(arguments, options))
    check_range(arguments, options)
    request.prev_kv = options.is_on("prev-kv")
    return request


def interval(arguments: list[str], options: Options) -> tuple[bytes, bytes]:
    """Return the `key` and `range_end` that the arguments select. Raises: ArgumentsError."""
    is_prefix = options.is_on("prefix")
    is_from = options.is_on("from-key")
    if is_prefix and is_from:
        raise ArgumentsError(
            "`--prefix` and `--from-key` cannot be set at the same time, choose one"
        )
    if len(arguments) > 1 and (is_prefix or is_from):
        raise ArgumentsError(
            "too many arguments, only accept one argument when `--prefix` or `--from-key` is set"
        )
    key = os.fsencode(arguments[0])
    if is_prefix:
        return key or b"\0", prefix_end(key)
    if is_from:
        return key or b"\0", _FROM_KEY_END
    return key, os.fsencode(arguments[1]) if len(arguments) > 1 else b""


# Responses


def range_lines(response: RangeResponse, output: Output) -> Lines:
    """Yield keys and values."""
    for kv in response.kvs:
        yield output.pair(kv)


def range_fields(response: RangeResponse) -> Lines:
    """Yield a Range response for `-w fields`."""
    yield from header_fields(response.header)
    for kv in response.kvs:
        yield from pair_fields(kv)
    yield b'"More" : ' + (b"true" if response.more else b"false")
    yield b'"Count" : %d' % response.count


def put_lines(response: PutResponse, output: Output) -> Lines:
    """Yield `OK` and the previous key-value pair, if it was requested."""
    yield b"OK"
    if response.prev_kv is not None:
        yield output.pair(response.prev_kv)


def put_fields(response: PutResponse) -> Lines:
    """Yield a Put response for `-w fields`."""
    yield from header_fields(response.header)
    if response.prev_kv is not None:
        yield from pair_fields(response.prev_kv, b"Prev")


def delete_lines(response: DeleteRangeResponse, output: Output) -> Lines:
    """Yield the number of deleted keys and the deleted pairs, if they were requested."""
    yield b"%d" % response.deleted
    for kv in response.prev_kvs:
        yield output.pair(kv)


def delete_fields(response: DeleteRangeResponse) -> Lines:
    """Yield a DeleteRange response for `-w fields`."""
    yield from header_fields(response.header)
    yield b'"Deleted" : %d' % response.deleted
    for kv in response.prev_kvs:
        yield from pair_fields(kv, b"Prev")
