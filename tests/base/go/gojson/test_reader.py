"""JSON is accepted or rejected as in etcd 3.4.23 (Go 1.19), from which the cases are recorded."""

import json
import subprocess
import sys
import tracemalloc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdpy.base.go.gojson.fields import string_of
from etcdpy.base.go.gojson.reader import DEPTH_MAX, JsonError, Value, kind_of, parse, parse_at
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import ROOT

END = "unexpected end of JSON input"

# fmt: off
BROKEN = (
    b'x', b'\xff', b"'", b'\\', b'\x00', b'\x7f', b'\xad', b'\x80', b'}', b']', b',', b':',
    b'\x0b1', b'\xef\xbb\xbf{}', b'{x', b'{1', b"{'", b'{,', b'{]', b'{"a",', b'{"a"}', b'{"a" "b"',
    b'{"a":}', b'{"a":,', b'{"a":1}}', b'{"a":1 "b"', b'{"a":1]', b'{"a":1,}', b'{"a":1,2',
    b'{"a":1:', b'[,', b'[1 2', b'[1}', b'[1,]', b'[1:', b'[}', b'{} x', b'1 2', b'01', b'"a""',
    b'nullx', b'[]]', b'{}\xff', b'"\n', b'"\x1f', b'"\\x', b'"\\', b'"\\\n', b'"\\u', b'"\\uz',
    b'"\\u12', b'"\\u12"', b'"\\u123g', b'"\\U0041"', b'"\\\'', b'-', b'-x', b'--1', b'+1', b'.5',
    b'1.', b'1.x', b'1.e5', b'1e', b'1ex', b'1e+', b'1e+x', b'1E-"', b'1.5.2', b'1e5.2', b'-01',
    b'0x1', b'1e5e', b't', b'tx', b'tr', b'trx', b'tru', b'truE', b'f', b'fa', b'fax', b'fals',
    b'falsy', b'n', b'nil', b'nu', b'nuL', b'nulL', b'True', b'NaN', b'[t', b'{"a":f}', b'NaN',
    b'[Infinity]', b'-Infinity',
)
# fmt: on
ENDED = (
    b"",
    b" ",
    b"{",
    b"[",
    b'"',
    b'"a',
    b'{"a"',
    b'{"a":',
    b'{"a":1',
    b'{"a":1,',
    b"[1",
    b"[1,",
    b'"\\"',
)


def error_of(data: bytes) -> str:
    with pytest.raises(JsonError) as refusal:
        parse(data)
    return str(refusal.value)


@pytest.mark.parametrize("data", BROKEN)
def test_invalid_text_is_rejected(data: bytes) -> None:
    assert error_of(data).startswith(("invalid JSON: ", END))


def test_an_error_names_its_position() -> None:
    assert "line 2 column 6" in error_of(b'{\n"a": x}')


@pytest.mark.parametrize("data", ENDED)
def test_text_truncated_between_tokens_is_an_unexpected_end(data: bytes) -> None:
    assert error_of(data) == END


@pytest.mark.parametrize("opening", [b"[", b'{"a":', b'[{"a":'])
def test_nesting_is_limited(opening: bytes) -> None:
    levels = opening.count(b"[") + opening.count(b"{")
    deepest = opening * (DEPTH_MAX // levels)
    assert error_of(deepest) == END
    closing = b"".join({91: b"]", 123: b"}"}.get(byte, b"") for byte in reversed(opening))
    count = DEPTH_MAX // levels
    assert parse(deepest + b"1" + closing * count)
    assert "10000 levels" in error_of(deepest + b"[]" + closing * count)


@pytest.mark.slow
@pytest.mark.parametrize("depth", [1, 62, 63, 64, 499, 500, 501, 999, 1000, 1001, 2999, 3000])
def test_every_level_of_a_deep_value_is_validated(depth: int) -> None:
    def text(inserted: bytes) -> bytes:
        inner = b"[" * (3000 - depth) + b"0" + b"]" * (3000 - depth)
        return b'{"a":1,"x":' + b"[" * depth + inserted + inner + b"]" * depth + b',"b":"]"}'

    first, _, last = parse(text(b'"]\\"}[\\\\", {}, '))
    assert (first, last) == (("a", b"1"), ("b", "]"))
    assert parse_at(text(b"{},").decode(), 0)[0][::2] == (first, last)
    for wrong in (b"x,", b",", b"[},", b"1 ", b"NaN,", b"-Infinity,", b"-[],"):
        assert error_of(text(wrong)).startswith("invalid JSON: ")
        with pytest.raises(JsonError, match=r"^invalid JSON: "):
            parse_at(text(wrong).decode(), 0)
    assert "extra data" in error_of(text(b"") + b"]")


@pytest.mark.parametrize(
    ("setup", "call"),
    [
        ("sys.setrecursionlimit(10**6)", "parse(text.encode())"),
        ("sys.setrecursionlimit(10**6)", "parse_at(text, 0)"),
        ("sys.setrecursionlimit(200)", "parse(text[:600].encode() + b']' * 600 + b']')"),
        ("sys.setrecursionlimit(400)", "parse_at(text[:600] + ']' * 599 + 'x]', 0)"),
        ("threading.stack_size(128 * 1024)", "parse(text.encode())"),
    ],
)
def test_deep_input_is_rejected_with_the_stack_settings_of_a_host(setup: str, call: str) -> None:
    program = f"""
import sys, threading
from etcdpy.base.go.gojson.reader import parse, parse_at
{setup}
text = "[" * 500_000
threading.excepthook = lambda failure: print(failure.exc_type.__name__)
threading.Thread(target=lambda: {call}).start()
"""
    output = subprocess.check_output([sys.executable, "-c", program], cwd=ROOT, timeout=DEADLINE_S)
    assert output == b"JsonError\n"


def test_every_level_of_a_deep_value_is_kept() -> None:
    value, _ = parse_at('[["NaN"],[2],' * 3000 + "0" + "]" * 3000, 0)
    for _ in range(3000):
        first, second, value = value
        assert (first, second) == (["NaN"], [b"2"])
    assert value == b"0"


def test_brackets_in_a_string_are_not_nesting() -> None:
    assert parse(b'"%b"' % (b"[" * 3000)) == "[" * 3000


def test_escapes_in_a_deep_value_take_little_memory() -> None:
    text = "[" * 3000 + '"' + "\\n" * 100_000 + '"' + "]" * 3000
    tracemalloc.start()
    try:
        parse_at(text, 0)
        assert tracemalloc.get_traced_memory()[1] < 10 * len(text)
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(
    ("data", "value"),
    [
        (b" null ", None),
        (b"true", True),
        (b"false\r\n", False),
        (b"-0.5e+10", b"-0.5e+10"),
        (b"0", b"0"),
        (b"[ ]", []),
        (b"[1,[],{}]", [b"1", [], ()]),
        (b"{ }", ()),
        (b'"a\\n\\"\\/\\\\u0041"', 'a\n"/\\u0041'),
        (b'"\\u00e9\\ud83d\\ude00\\u0000"', "\xe9\U0001f600\0"),
        (b'"\\ud83dx\\ude00\\ud83d\\u0041\\udc00\\ud800"', "\ufffdx\ufffd\ufffdA\ufffd\ufffd"),
        (b'"\xff\xe2\x98\xe2\x98\x83\xed\xa0\x80"', "\ufffd\ufffd\ufffd\u2603\ufffd\ufffd\ufffd"),
        (b'"\\ud83d\xed\xb8\x80"', "\ufffd\ufffd\ufffd\ufffd"),
        (b'"\x7f"', "\x7f"),
    ],
)
def test_values_are_read(data: bytes, value: Value) -> None:
    found = parse(data)
    assert (string_of(found, "") if isinstance(found, str) else found) == value


def test_an_object_keeps_every_field_in_order() -> None:
    value = parse(b'{"a" : 1 , "b":{"a":null},"a":[]}')
    assert value == (("a", b"1"), ("b", (("a", None),)), ("a", []))


@pytest.mark.parametrize(
    ("data", "kind"),
    [
        (b"null", "null"),
        (b"true", "bool"),
        (b"1", "number"),
        (b'""', "string"),
        (b"[]", "array"),
        (b"{}", "object"),
    ],
)
def test_kinds_have_names(data: bytes, kind: str) -> None:
    assert kind_of(parse(data)) == kind


_VALUES = st.recursive(
    st.none() | st.booleans() | st.text(),
    lambda inner: st.lists(inner) | st.dictionaries(st.text(), inner),
    max_leaves=20,
)


@pytest.mark.slow
@given(_VALUES, st.booleans(), st.sampled_from([None, 1]))
def test_the_output_of_the_json_module_is_read_back(
    value: object, is_ascii: bool, indent: int | None
) -> None:
    text = json.dumps(value, ensure_ascii=is_ascii, indent=indent)
    assert _plain(parse(text.encode())) == value


def _plain(value: Value) -> object:
    if isinstance(value, list):
        return [_plain(item) for item in value]
    if isinstance(value, tuple):
        return {name: _plain(field) for name, field in value}
    return value
