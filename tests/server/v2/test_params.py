"""Request parameters: their types, their sources, and the order of validation."""

import itertools

import pytest

from etcdpy.base.errors import EtcdError
from etcdpy.http.messages.form import FORM_TYPE
from etcdpy.http.messages.wire import Request
from etcdpy.server.v2 import mistakes, params
from etcdpy.server.v2.params import Params


def parse(query: bytes = b"", body: bytes | None = None, method: str = "PUT") -> Params:
    request = Request(method, b"/v2/keys/a", query)
    if body is not None:
        request = Request(method, b"/v2/keys/a", query, FORM_TYPE, body)
    if method in ("GET", "HEAD"):
        return params.convert(method, params.read(request).values)
    return mistakes.parse_write(request)


def given_in(asked: Params) -> dict[str, object]:
    """Return the fields that differ from the defaults."""
    found = {name: getattr(asked, name) for name in dir(asked) if not name.startswith("_")}
    return {name: value for name, value in found.items() if value != getattr(Params(), name)}


def error_of(query: bytes, body: bytes | None = None, method: str = "PUT") -> tuple[int, bytes]:
    with pytest.raises(EtcdError) as caught:
        parse(query, body, method)
    assert caught.value.index == 0
    return caught.value.code, caught.value.cause


# In the order of validation: spec/v2/keys.md section 5.
ORDERED = (
    (b"prevIndex=x", 203, b'invalid value for "prevIndex"'),
    (b"waitIndex=x", 203, b'invalid value for "waitIndex"'),
    (b"recursive=x", 209, b'invalid value for "recursive"'),
    (b"sorted=x", 209, b'invalid value for "sorted"'),
    (b"wait=x", 209, b'invalid value for "wait"'),
    (b"dir=x", 209, b'invalid value for "dir"'),
    (b"quorum=x", 209, b'invalid value for "quorum"'),
    (b"stream=x", 209, b'invalid value for "stream"'),
    (b"wait=true", 209, b'"wait" can only be used with GET requests'),
    (b"prevValue=", 201, b'"prevValue" cannot be empty'),
    (b"noValueOnSuccess=x", 209, b'invalid value for "noValueOnSuccess"'),
    (b"ttl=x", 202, b'invalid value for "ttl"'),
    (b"prevExist=x", 209, b"invalid value for prevExist"),
    (b"refresh=x", 209, b"invalid value for refresh"),
    (b"refresh=true&value=x", 211, b"A value was provided on a refresh"),
    (b"refresh=true", 212, b"No TTL value set"),
)


@pytest.mark.parametrize(("query", "code", "cause"), ORDERED)
def test_each_bad_value_has_its_code_and_cause(query: bytes, code: int, cause: bytes) -> None:
    assert error_of(query) == (code, cause)


def name_of(query: bytes) -> bytes:
    return query.partition(b"=")[0]


@pytest.mark.parametrize(
    ("first", "second"),
    [
        pair
        for pair in itertools.combinations(ORDERED, 2)
        if name_of(pair[0][0]) != name_of(pair[1][0])
    ],
)
def test_the_first_error_in_validation_order_is_reported(
    first: tuple[bytes, int, bytes], second: tuple[bytes, int, bytes]
) -> None:
    assert error_of(second[0] + b"&" + first[0]) == first[1:]


def test_a_form_error_precedes_all_parameter_errors() -> None:
    assert error_of(b"prevIndex=x&y=%zz")[0] == 210
    assert error_of(b"prevIndex=x", b"y=%zz")[0] == 210


@pytest.mark.parametrize("method", ["GET", "HEAD", "PUT", "POST", "DELETE"])
def test_every_parameter_is_checked_for_every_verb(method: str) -> None:
    for query, code, cause in ORDERED:
        if not (method == "GET" and query == b"wait=true"):
            assert error_of(query, method=method) == (code, cause)


@pytest.mark.parametrize("text", [b"1", b"t", b"T", b"TRUE", b"true", b"True"])
def test_the_spellings_of_true(text: bytes) -> None:
    assert parse(b"recursive=" + text).is_recursive is True
    assert parse(b"prevExist=" + text).prev_exist is True


@pytest.mark.parametrize("text", [b"0", b"f", b"F", b"FALSE", b"false", b"False"])
def test_the_spellings_of_false(text: bytes) -> None:
    assert parse(b"recursive=" + text).is_recursive is False
    assert parse(b"prevExist=" + text).prev_exist is False


@pytest.mark.parametrize("text", [b"", b"yes", b"tRUE", b"%20true", b"2", b"-1", b"TruE"])
def test_no_other_word_is_a_boolean(text: bytes) -> None:
    assert error_of(b"recursive=" + text)[0] == 209
    assert error_of(b"prevExist=" + text)[0] == 209


@pytest.mark.parametrize(
    ("text", "number"),
    [(b"0", 0), (b"007", 7), (b"0" * 100 + b"1", 1), (b"18446744073709551615", 2**64 - 1)],
)
def test_numbers_are_unsigned_64_bit(text: bytes, number: int) -> None:
    assert parse(b"prevIndex=" + text).prev_index == number
    assert parse(b"waitIndex=" + text).wait_index == number
    assert parse(b"ttl=" + text).ttl_s == number


@pytest.mark.parametrize(
    "text",
    [
        b"-1",
        b"%2B1",
        b"+1",
        b"1.0",
        b"0x10",
        b"1_0",
        b"%201",
        b"1%20",
        b"1e3",
        b"%D9%A1",
        b"18446744073709551616",
        b"9" * 23,
        b"9" * 5000,
    ],
)
def test_no_other_text_is_a_number(text: bytes) -> None:
    assert error_of(b"prevIndex=" + text)[0] == 203
    assert error_of(b"ttl=" + text)[0] == 202


def test_empty_numbers_are_invalid_but_an_empty_ttl_means_no_ttl() -> None:
    assert error_of(b"prevIndex=")[0] == 203
    assert error_of(b"waitIndex")[0] == 203
    assert parse(b"ttl=").ttl_s is None


def test_the_body_takes_precedence_and_later_values_are_ignored() -> None:
    assert parse(b"value=query", b"value=body").value == b"body"
    assert parse(b"ttl=bad", b"ttl=100").ttl_s == 100
    assert parse(b"ttl=100", b"ttl=").ttl_s is None
    assert parse(b"dir=true", b"dir=false").is_dir is False
    assert parse(b"recursive=1&recursive=bad").is_recursive is True


def test_the_content_type_alone_decides_whether_the_body_is_read() -> None:
    for kind in (b"", b"text/plain", b"application/json", b"multipart/form-data; boundary=B"):
        request = Request("PUT", b"/v2/keys/a", b"value=", kind, b"value=x&ttl=%zz", b"cut")
        assert given_in(params.convert("PUT", params.read(request).values)) == {}


def test_errors_are_reported_in_the_order_type_body_query() -> None:
    def cause(kind: bytes, body: bytes, error: bytes) -> bytes:
        with pytest.raises(EtcdError) as caught:
            params.read(Request("PUT", b"/v2/keys/a", b"a;b", kind, body, error))
        return caught.value.cause

    assert cause(b"/", b"%zz", b"unexpected EOF") == b"mime: no media type"
    assert cause(FORM_TYPE, b"%zz", b"unexpected EOF") == b"unexpected EOF"
    assert cause(FORM_TYPE, b"%zz", b"") == b'invalid URL escape "%zz"'
    assert cause(b"text/plain", b"%zz", b"") == b"invalid semicolon separator in query"


def test_defaults() -> None:
    assert given_in(parse()) == {"keeps_value": True}
    assert given_in(parse(b"unknown=1&TTL=5&PrevExist=x&Value=y", method="GET")) == {}
    assert given_in(parse(b"", b"value=a%00b")) == {"value": b"a\x00b"}
    assert parse(b"prevIndex=0").prev_index == 0


def test_an_empty_json_object_is_a_value_only_when_creating() -> None:
    assert parse(b"prevExist=false", b"{}").prev_exist is False
    for query in (b"", b"prevExist=true"):
        assert error_of(query, b"{}")[0] == 210


def test_a_condition_in_the_body_of_a_delete_counts() -> None:
    assert parse(b"", b"prevValue=a", "DELETE").prev_value == b"a"
