"""Commands for keys and directories, and how their results are shown.

Source: spec/v2/etcdctl2.md sections 3 and 4.
"""

import posixpath
import sys
from typing import Any

from etcdpy.base.gojson.writer import dumps
from etcdpy.ctl.errors import ArgumentsError, CtlError
from etcdpy.ctl.v2.client import Client, Request, RequestError, read_json
from etcdpy.ctl.v2.http1 import escape
from etcdpy.ctl.v2.invocation import Invocation

#: What stands unescaped in a path.
_PATH = "$&+,/:;=@"
_NODE_FIELDS = (
    "key",
    "dir",
    "value",
    "nodes",
    "createdIndex",
    "modifiedIndex",
    "expiration",
    "ttl",
)
#: Those that are shown of each node.
_ALWAYS = {"key": "", "value": "", "nodes": None, "createdIndex": 0, "modifiedIndex": 0}

Node = dict[str, Any]


def put(call: Invocation) -> None:
    """Give a key a value."""
    key, value = key_of(call), _value(call)
    index = call.options.number("swap-with-index")
    query = {
        "prevIndex": str(index) if index else "",
        "prevValue": call.options.text("swap-with-value"),
    }
    _show(call, _write(call, "PUT", key, query, value))


def make(call: Invocation) -> None:
    """Make a key, or one of the next number."""
    key, value = key_of(call), _value(call)
    if call.options.is_on("in-order"):
        _show(call, _write(call, "POST", key, {}, value))
    else:
        _show(call, _write(call, "PUT", key, {"prevExist": "false"}, value))


def update(call: Invocation) -> None:
    """Give a key that is there a value."""
    _show(call, _write(call, "PUT", key_of(call), {"prevExist": "true"}, _value(call)))


def make_dir(call: Invocation) -> None:
    """Make a directory."""
    _put_dir(call, {"dir": "true", "prevExist": "false"})


def put_dir(call: Invocation) -> None:
    """Make a directory, in the place of a key too."""
    _put_dir(call, {"dir": "true"})


def update_dir(call: Invocation) -> None:
    """Give a directory a time to live."""
    _put_dir(call, {"dir": "true", "prevExist": "true"})


def _put_dir(call: Invocation, query: dict[str, str]) -> None:
    result = _write(call, "PUT", key_of(call), query, None)
    if call.output != "simple":
        _show(call, result)


def remove(call: Invocation) -> None:
    """Remove a key or a directory."""
    key, options = key_of(call), call.options
    index = options.number("with-index")
    query = {
        "dir": "true" if options.is_on("dir") else "",
        "prevIndex": str(index) if index else "",
        "prevValue": options.text("with-value"),
        "recursive": "true" if options.is_on("recursive") else "",
    }
    _remove(call, key, query)


def remove_dir(call: Invocation) -> None:
    """Remove a key or an empty directory."""
    _remove(call, key_of(call), {"dir": "true"})


def _remove(call: Invocation, key: str, query: dict[str, str]) -> None:
    result = request_keys(call.client, Request("DELETE", target_of(key, query), is_once=True))
    if call.output != "simple" or not result["node"].get("dir"):
        _show(call, result)


def get(call: Invocation) -> None:
    """Show the value of a key."""
    result = _read(call, key_of(call), is_recursive=False)
    if result["node"].get("dir"):
        raise CtlError(f"{result['node']['key']}: is a directory")
    _show(call, result)


def list_keys(call: Invocation) -> None:
    """Show the keys in a directory."""
    key = call.arguments[0] if call.arguments else "/"
    result = _read(call, key, is_recursive=call.options.is_on("recursive"))
    if call.output != "simple":
        _show(call, result)
        return
    node, mark = result["node"], "/" if call.options.is_on("p") else ""
    lines = [] if node.get("dir") else [node["key"]]
    left = list(reversed(node.get("nodes") or []))
    while left:
        child = left.pop()
        lines.append(child["key"] + (mark if child.get("dir") else ""))
        left += reversed(child.get("nodes") or [])
    sys.stdout.write("".join(f"{line}\n" for line in lines))


def _read(call: Invocation, key: str, *, is_recursive: bool) -> Node:
    query = {
        "quorum": str(call.options.is_on("quorum")).lower(),
        "recursive": str(is_recursive).lower(),
        "sorted": str(call.options.is_on("sort")).lower(),
    }
    return request_keys(call.client, Request("GET", target_of(key, query)))


def _write(
    call: Invocation, method: str, key: str, query: dict[str, str], value: str | None
) -> Node:
    """Write a value, or a directory if there is none."""
    body = form_of(value, call.options.number("ttl"))
    # Done twice it would find what it has made itself.
    is_once = method == "POST" or query.get("prevExist") == "false"
    return request_keys(call.client, Request(method, target_of(key, query), body, is_once=is_once))


def form_of(value: str | None, ttl_s: int) -> str:
    """Return what a request to write says."""
    form = {"ttl": str(ttl_s)} if ttl_s > 0 else {}
    if value is not None:
        form["value"] = value
    return "&".join(f"{name}={escape(text, ' ').replace(' ', '+')}" for name, text in form.items())


def key_of(call: Invocation) -> str:
    """Return the key that was typed.  Raises: CtlError."""
    if not call.arguments:
        raise ArgumentsError("Error:  key required")
    return call.arguments[0]


def _value(call: Invocation) -> str:
    """Return the value that was typed, or all of stdin.  Raises: CtlError."""
    value = call.arguments[1] if len(call.arguments) > 1 else None
    if value is None:
        value = sys.stdin.buffer.read().decode("utf-8", "surrogateescape")
        if not value:
            raise ArgumentsError("Error:  value required")
    return value


def target_of(key: str, query: dict[str, str]) -> str:
    """Return the path of a key, with those parts of the query that say something."""
    path = posixpath.normpath(f"/{key.lstrip('/')}")
    slash = "/" if key.endswith("/") and path != "/" else ""
    text = "&".join(f"{name}={escape(value)}" for name, value in query.items() if value)
    return f"/v2/keys{escape(path + slash, _PATH)}{'?' if text else ''}{text}"


def request_keys(client: Client, request: Request) -> Node:
    """Return what the store answers, with its index.  Raises: RequestError."""
    response = client.send(request)
    if not response.body:
        raise RequestError("client: response body is empty")
    found: Node = read_json(response.body)
    if not isinstance(found, dict) or ("errorCode" not in found and "node" not in found):
        read_json(b"")  # as any other that is no store's
    if "errorCode" in found:
        cause, index = found.get("cause", ""), found.get("index", 0)
        raise RequestError(f"{found['errorCode']}: {found['message']} ({cause}) [{index}]")
    found["index"] = response.headers.get("x-etcd-index", "0")
    return found


def _show(call: Invocation, result: Node) -> None:
    show(result, call.output)


def show(result: Node, output: str) -> None:
    """Write a result in one of the formats."""
    node, before = result["node"], result.get("prevNode") or {}
    is_removal = result["action"] == "delete"
    if output == "json":
        shown = {
            "action": result["action"],
            "node": _full(node),
            "prevNode": _full(before) if before else None,
        }
        print(dumps(shown).decode("utf-8", "surrogateescape"))
    elif output == "simple":
        print(f"PrevNode.Value: {before.get('value', '')}" if is_removal else node.get("value", ""))
    elif output == "extended":
        lines = [f"Key: {node['key']}", f"Created-Index: {node['createdIndex']}"]
        lines.append(f"Modified-Index: {node['modifiedIndex']}")
        if before:
            lines.append(f"PrevNode.Value: {before.get('value', '')}")
        lines += [f"TTL: {node.get('ttl', 0)}", f"Index: {result['index']}"]
        if not is_removal:
            lines += ["", node.get("value", "")]
        print("\n".join(lines))
    else:
        print(f"Unsupported output format: {output}", file=sys.stderr)


def _full(node: Node) -> Node:
    """Return a node as etcdctl writes it, with all below it."""
    full = {name: node.get(name, _ALWAYS.get(name)) for name in _NODE_FIELDS}
    if node.get("nodes"):
        full["nodes"] = [_full(child) for child in node["nodes"]]
    return {name: value for name, value in full.items() if value or name in _ALWAYS}
