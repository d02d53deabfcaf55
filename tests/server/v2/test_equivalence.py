"""The tuned parsers and renderers agree with their oracles, byte for byte, on seeded input."""

import itertools
import random
from dataclasses import replace

import pytest

from etcdpy.base.errors import EtcdError
from etcdpy.base.go.gojson.writer import PIECE_BYTES, escape_in_pieces, format_time, quote
from etcdpy.http.messages import form
from etcdpy.http.messages.wire import Request
from etcdpy.server.v2 import mistakes, plans
from etcdpy.server.v2.events import render_event, render_event_pieces
from etcdpy.tree.command import encode
from etcdpy.tree.event import ACTIONS, Event, NodeView
from tests.server.v2 import oracle

BYTES = [bytes([byte]) for byte in range(256)]
FORM_PIECES = rb"% %41 %3D %3d %25 %0A %0d %2B %fF = + & ; a 4 _ z".split()
FORM_PIECES += [b"\n", b"\r", b" ", b"\t", b"\0", b"\xff"]
TEXT_PIECES = [one.encode() for one in 'aaa""\\<>&/\n\x00\x7fé\u2028\u2029😀'] + [
    b"\xff",
    b"\xe2\x80",
]


def draw(source, pieces):
    """Return text from a few of the pieces, so that it often lacks any given one."""
    few = source.sample(pieces, source.randint(1, 5))
    return b"".join(source.choices(few, k=source.randrange(12)))


def draw_time(source):
    unix_ns = source.choice((source.randrange(-(2**63), 2**63), source.randrange(10**10)))
    return unix_ns - unix_ns % 10 ** source.randrange(11)


def draw_node(source):
    is_dir = source.random() < 0.3
    return NodeView(
        b"/1/" + draw(source, TEXT_PIECES),
        None if is_dir or source.random() < 0.1 else draw(source, TEXT_PIECES),
        is_dir,
        source.choice((None, draw_time(source))),
        source.randint(-1, 2),
        source.randrange(1, 2**64),
        source.randrange(1, 100),
    )


def test_forms_and_paths_are_decoded_as_by_the_oracle():
    source = random.Random(1)
    texts = [draw(source, FORM_PIECES) for _ in range(4000)]
    texts += [b"%" + one + two for one in BYTES for two in (b"", b"1", b"\n")]
    texts += [b"a=%1" + one for one in BYTES]
    texts += map(b"".join, itertools.product((b"%", b"=", b"\r", b"\n", b"3", b"D"), repeat=4))
    for text in texts:
        values = {}
        error = form.parse(text, values)
        assert (values, error and error.cause) == oracle.parse_form(text), text
        try:
            found = form.unescape(text), None
        except form.FormError as bad:
            found = None, bad.cause
        assert found == oracle.unescape(text), text


def test_each_combination_of_parameters_gives_the_oracles_command():
    choices = (
        (b"", b"value=v"),
        (b"", b"dir=true"),
        (b"", b"refresh=true"),
        (b"", b"prevValue=p"),
        (b"", b"prevIndex=0", b"prevIndex=7"),
        (b"", b"prevExist=true", b"prevExist=false"),
        (b"", b"ttl=0", b"ttl=30", b"ttl=9223372037", b"ttl=18446744073709551615"),
    )
    now_ns = 1_795_223_807_443_294_856
    kinds = set()
    for method, *fields in itertools.product(("PUT", "POST"), *choices):
        request = Request(method, b"/v2/keys/a", b"&".join(fields))
        try:
            expected = oracle.command(method, b"/1/a", mistakes.parse_write(request), now_ns)
        except EtcdError:
            continue
        assert encode(plans.parse(request, now_ns).command) == encode(expected), request
        kinds.add(expected.kind)
    assert len(kinds) == 4


def test_strings_and_times_are_written_as_by_the_oracle():
    source = random.Random(2)
    texts = [draw(source, TEXT_PIECES) for _ in range(3000)]
    for text in (*texts, *BYTES, *(b'"' + one for one in BYTES)):
        assert quote(text) == oracle.quote(text), text
    for unix_ns in (draw_time(source) for _ in range(2000)):
        assert format_time(unix_ns) == oracle.format_time(unix_ns), unix_ns


def test_events_are_rendered_as_by_the_oracle():
    source = random.Random(3)
    for _ in range(1000):
        node = draw_node(source)
        others = (None, replace(node, modified_index=1), draw_node(source))
        event = Event(source.choice([*ACTIONS]), node, source.choice(others), 1)
        assert render_event(event) == oracle.render_event(event), event


@pytest.mark.slow
def test_binary_text_is_quoted_as_by_the_oracle_wherever_a_piece_ends():
    source = random.Random(5)
    pieces = [*TEXT_PIECES, b"?", b"\\ufffd", b"\x80", b"\xbf", b"\xf0\x9f", b"\xed\xa0\x80"]
    for _ in range(1000):
        for text in (draw(source, pieces), source.randbytes(source.randrange(40))):
            expected = oracle.quote(text)
            assert quote(text) == expected, text
            plain = b"a" * (PIECE_BYTES - source.randrange(len(text) + 1))
            assert b"".join(escape_in_pieces(plain + text)) == plain + expected[1:-1], text


def test_events_in_pieces_are_rendered_as_by_the_oracle():
    source = random.Random(6)
    for _ in range(1000):
        node = draw_node(source)
        prev_node = source.choice((None, draw_node(source)))
        node = replace(node, key=node.key + source.choice((b"", b'"value":"')))
        event = Event(source.choice(list(ACTIONS)), node, prev_node, 1)
        assert b"".join(render_event_pieces(event)) == oracle.render_event(event), event
