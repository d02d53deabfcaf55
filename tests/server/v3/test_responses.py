"""Responses match protobuf's encoding, and are measured in slices and sent in pieces."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdpy.mvcc.encoded_kv import encode_kv
from etcdpy.mvcc.results import DeleteResult, PutResult, RangeResult, Result, TxnResult
from etcdpy.mvcc.work_budget import Work
from etcdpy.server.v3.headers import ResponseHeaders
from etcdpy.server.v3.responses import (
    PIECE_BYTES,
    STUBS_PER_SLICE,
    ResponseBody,
    encode_result,
    maybe_encode_short,
)
from tests.mvcc.responses import response_of
from tests.server.v3.backend import SmallBackend

REVISION = 7

VERSIONS = st.builds(
    lambda key, value: encode_kv(key, value, created=2, modified=3, version=2, lease=0),
    st.binary(min_size=1, max_size=200),
    st.binary(max_size=200),
)
SOME = st.lists(VERSIONS, max_size=4)
RANGES = st.builds(RangeResult, st.just(REVISION), SOME, st.integers(0, 1 << 20), st.booleans())
PUTS = st.builds(PutResult, st.just(REVISION), st.none() | VERSIONS)
DELETES = st.builds(DeleteResult, st.just(REVISION), st.integers(0, 1 << 20), SOME)
TXNS = st.recursive(
    RANGES | PUTS | DELETES,
    lambda inner: st.builds(TxnResult, st.just(REVISION), st.booleans(), st.lists(inner)),
    max_leaves=6,
)


def finish(work: Work[ResponseBody]) -> tuple[ResponseBody, int]:
    """Run `work` to the end. Return its result and how often it yielded."""
    slices = 0
    while True:
        try:
            next(work)
        except StopIteration as done:
            return done.value, slices
        slices += 1


@pytest.mark.slow
@given(TXNS)
def test_a_response_matches_protobufs_encoding(result: Result) -> None:
    backend = SmallBackend()
    backend.cluster_id = backend.member_id = backend.raft.term = 1
    expected = response_of(result).SerializeToString()
    body, _ = finish(encode_result(result, ResponseHeaders(backend).at(result.revision)))
    data = b"".join(body.pieces())
    assert data == expected
    assert body.size == len(data)


@pytest.mark.slow
@given(TXNS)
def test_a_short_response_matches_the_general_encoding(result: Result) -> None:
    fields = maybe_encode_short(result)
    body, _ = finish(encode_result(result, b""))
    assert fields in (None, b"".join(body.pieces()))
    assert fields is not None or not isinstance(result, RangeResult | PutResult)


def test_a_large_response_is_measured_in_slices_and_encoded_in_pieces() -> None:
    version = encode_kv(b"key", b"x" * 30, created=2, modified=3, version=2, lease=0)
    versions = [version] * (3 * STUBS_PER_SLICE)
    body, slices = finish(encode_result(RangeResult(REVISION, versions, len(versions), False), b""))
    assert slices == 2
    pieces = list(body.pieces())
    assert sum(map(len, pieces)) == body.size
    assert all(PIECE_BYTES // 2 <= len(piece) < 2 * PIECE_BYTES for piece in pieces[:-1])


def test_a_header_follows_revision_and_term() -> None:
    backend = SmallBackend()
    headers = ResponseHeaders(backend)
    first = headers.at(2)
    assert headers.at(2) is first
    assert headers.at(3) != first
    backend.raft.term = 3
    assert headers.at(2) != first
