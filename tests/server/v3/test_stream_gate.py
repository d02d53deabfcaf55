"""A closed gate ends open streams at once, and new ones after a pause."""

from unittest.mock import Mock

import pytest

from etcdpy.base.go.grpc_codes import Code
from etcdpy.server.v3.stream_gate import REJECTION_DELAY_S, StreamGate, is_resumed


def test_each_closing_ends_the_open_streams_once_and_rejects_new_ones():
    loop = Mock()
    gate = StreamGate(loop)
    for refusal in ("first", "second"):
        old = Mock(is_over=False)
        over = Mock(is_over=True)
        new = Mock(is_over=False, method=None)
        gate.add(old)
        gate.add(over)
        gate.update("")
        old.abort.assert_not_called()
        gate.update(refusal)
        gate.add(new)
        gate.update(refusal)
        new.method.on_message(new, b"a request")
        new.method.on_half_close(new)
        assert new.mock_calls == over.mock_calls == []
        delay_s, reject = loop.call_later.call_args.args
        assert delay_s == REJECTION_DELAY_S
        reject()
        for call in (old, new):
            call.abort.assert_called_once_with(Code.UNAVAILABLE, refusal)
        gate.update("")


@pytest.mark.parametrize(
    ("requires_leader", "name", "expected"),
    [(True, b"other", True), (False, b"client-api-version", True), (False, b"other", False)],
)
def test_only_known_clients_are_expected_to_resume(requires_leader, name, expected):
    assert is_resumed(Mock(requires_leader=requires_leader, metadata=[(name, b"3.5")])) is expected
