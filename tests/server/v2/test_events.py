"""Events and errors as JSON: the fields, their order, and which are omitted."""

import json
from itertools import product

import pytest

from etcdpy.base import error_texts
from etcdpy.base.errors import EtcdError
from etcdpy.server.v2.events import (
    render_action,
    render_error,
    render_event,
    render_node,
)
from etcdpy.tree.event import Event, NodeView
from etcdpy.tree.tree import Tree
from tests.server.v2 import oracle
from tests.tree import writes
from tests.tree.reads import render_listing

EXPIRATION_NS = 1_795_223_807_443_294_856


def node(
    key: bytes = b"/1/a",
    value: bytes | None = b"1",
    *,
    is_dir: bool = False,
    expiration_ns: int | None = None,
    ttl_s: int = 0,
    index: int = 4,
) -> NodeView:
    return NodeView(key, value, is_dir, expiration_ns, ttl_s, index, index)


@pytest.mark.parametrize(
    ("shown", "text"),
    [
        (node(), b'{"key":"/a","value":"1","modifiedIndex":4,"createdIndex":4}'),
        (node(value=b""), b'{"key":"/a","value":"","modifiedIndex":4,"createdIndex":4}'),
        (node(value=None), b'{"key":"/a","modifiedIndex":4,"createdIndex":4}'),
        (
            node(value=None, is_dir=True),
            b'{"key":"/a","dir":true,"modifiedIndex":4,"createdIndex":4}',
        ),
        (
            node(expiration_ns=EXPIRATION_NS, ttl_s=1),
            b'{"key":"/a","value":"1","expiration":"2026-11-21T01:16:47.443294856Z","ttl":1,'
            b'"modifiedIndex":4,"createdIndex":4}',
        ),
        (
            node(expiration_ns=EXPIRATION_NS, ttl_s=-35),
            b'{"key":"/a","value":"1","expiration":"2026-11-21T01:16:47.443294856Z","ttl":-35,'
            b'"modifiedIndex":4,"createdIndex":4}',
        ),
        (
            node(expiration_ns=EXPIRATION_NS),
            b'{"key":"/a","value":"1","expiration":"2026-11-21T01:16:47.443294856Z",'
            b'"modifiedIndex":4,"createdIndex":4}',
        ),
        (node(b"/1", None, is_dir=True, index=0), b'{"dir":true}'),
        (
            node(b"/1/x\xff<", b"\xfe"),
            b'{"key":"/x\\ufffd\\u003c","value":"\\ufffd","modifiedIndex":4,"createdIndex":4}',
        ),
    ],
)
def test_a_node_shows_its_fields_in_order(shown: NodeView, text: bytes) -> None:
    assert render_node(shown.fields()) == text


def test_an_event_has_a_previous_node_or_none() -> None:
    alone = render_event(Event("set", node(), None, 4))
    assert alone == b'{"action":"set","node":%b}\n' % render_node(node().fields())
    both = render_event(Event("expire", node(value=None), node(), 5, is_refresh=True))
    assert both == b'{"action":"expire","node":%b,"prevNode":%b}\n' % (
        render_node(node(value=None).fields()),
        render_node(node().fields()),
    )
    assert render_action(Event("update", node(), node(), 5)) == b'{"action":"update"}\n'


@pytest.mark.parametrize(
    ("error", "text"),
    [
        (
            EtcdError(error_texts.KEY_NOT_FOUND, b"/1/no", 3),
            b'{"errorCode":100,"message":"Key not found","cause":"/no","index":3}\n',
        ),
        (
            EtcdError(error_texts.ROOT_READ_ONLY, b"/", 3),
            b'{"errorCode":107,"message":"Root is read only","cause":"/","index":3}\n',
        ),
        (
            EtcdError(error_texts.NOT_A_FILE, b"/1", 12),
            b'{"errorCode":102,"message":"Not a file","index":12}\n',
        ),
        (
            EtcdError(error_texts.INVALID_FORM, b'invalid URL escape "%zz"'),
            b'{"errorCode":210,"message":"Invalid POST form",'
            b'"cause":"invalid URL escape \\"%zz\\"","index":0}\n',
        ),
    ],
)
def test_an_error_shows_its_cause_with_the_clients_path(error: EtcdError, text: bytes) -> None:
    assert render_error(error) == text


@pytest.mark.parametrize("code", error_texts.ERROR_TEXTS)
def test_every_code_is_rendered(code: int) -> None:
    parsed = json.loads(render_error(EtcdError(code, b"x", 1)))
    assert parsed["errorCode"] == code
    assert parsed["message"] == error_texts.ERROR_TEXTS[code].message


def test_a_listing_is_rendered_as_by_the_oracle() -> None:
    tree = Tree()
    expiration_ns = 1_900_000_000 * 10**9
    writes.set_(tree, b"/1/z", value=b"<v>", expiration_ns=expiration_ns, now_ns=0)
    writes.set_(tree, b"/1/d/e/f", value=b"1", now_ns=0)
    writes.set_(tree, b"/1/d/_hidden", value=b"1", now_ns=0)
    writes.set_(tree, b"/1/only/_hidden", value=b"1", now_ns=0)
    writes.set_(tree, b"/1/empty", is_dir=True, expiration_ns=expiration_ns, now_ns=0)
    for path in (b"/1", b"/1/d", b"/1/only", b"/1/empty"):
        for is_recursive, is_sorted in product((False, True), repeat=2):
            text = render_listing(tree, path, is_recursive=is_recursive, is_sorted=is_sorted)
            assert text == oracle.render_listing(tree, path, is_recursive, is_sorted, 0)


def test_equal_events_are_one_key_of_a_dictionary() -> None:
    """`LargeBodies` finds a body by its event, and mypy does not check that a key is hashable."""
    bodies = {Event("set", node(), node(), 4): b"body"}
    assert Event("set", node(), node(), 4) in bodies
    assert Event("set", node(value=b"other"), node(), 4) not in bodies
