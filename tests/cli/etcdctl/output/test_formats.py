"""Tables, sizes and JSON. The recorded sessions cover the rest of the output formats."""

import json
from itertools import product

import pytest

from etcdpy.base.go.sizes import size_text
from etcdpy.cli.etcdctl.output.formats import Output, table, to_json
from etcdpy.cli.etcdctl.parsing.quoting import split_words
from etcdpy.pb.messages import BYTES, Message
from etcdpy.pb.messages.kv import KeyValue, PutResponse, ResponseOp

TABLE = """\
+-----------+-----------------------------+
|     A     |           LONGER            |
+-----------+-----------------------------+
| wide cell |                           1 |
|           | one two three four five six |
|           |                 seven eight |
+-----------+-----------------------------+"""


def test_a_table_is_framed() -> None:
    rows = [("wide cell", "1"), ("", "one two three four five six seven eight")]
    assert b"\n".join(table(("A", "LONGER"), rows)).decode() == TABLE


@pytest.mark.parametrize(
    ("size", "text"),
    [(0, "0 B"), (999, "999 B"), (8192, "8.2 kB"), (20480, "20 kB"), (9_960_000, "10 MB")],
)
def test_sizes_are_human_readable(size: int, text: str) -> None:
    assert size_text(size) == text


def test_json_omits_empty_fields() -> None:
    response = PutResponse(prev_kv=KeyValue(key=b"<a>", version=0, lease=7))
    assert to_json(response) == b'{"prev_kv":{"key":"PGE+","lease":7}}'
    assert to_json(ResponseOp(response_put=PutResponse())) == b'{"Response":{"response_put":{}}}'
    assert to_json({"a": None, "b": [True, "<"]}) == b'{"a":null,"b":[true,"\\u003c"]}'


def test_a_pair_has_the_json_of_any_message_with_its_fields() -> None:
    class Plain(Message):
        fields = KeyValue.fields

    choices = [(b"", b"\xff") if kind is BYTES else (0, -7) for _, _, kind in KeyValue.fields]
    names = [name for _, name, _ in KeyValue.fields]
    for name in names:
        setattr(Plain, name, None)
    for values in product(*choices):
        given = dict(zip(names, values, strict=True))
        text = to_json(KeyValue(**given))
        assert text == to_json(Plain(**given))
        assert list(json.loads(text)) == [name for name in names if given[name]]


def test_hex_escapes_every_byte() -> None:
    output = Output("simple", is_hex=True)
    assert output.text(b"") == b""
    assert output.text(b"a \xff") == rb"\x61\x20\xff"


def test_splitting_a_line_keeps_quoted_text_together() -> None:
    line = r"""put "a \"b\"\n\x41\u00e9" 'c \n d' --prev-kv"""
    assert split_words(line) == [b"put", 'a "b"\nAé'.encode(), rb"c \n d", b"--prev-kv"]
