"""A batch is limited in bytes, because one event loop iteration encodes, sends and writes it."""

from etcdpy.consensus.inbox import BATCH_BYTES, Inbox
from etcdpy.consensus.messages import Entry, Message, MessageKind

HALF = bytes(BATCH_BYTES // 2)


def test_large_proposals_are_spread_over_batches_in_order() -> None:
    inbox = Inbox()
    datas = [HALF, HALF, b"a", HALF * 3, b"b"]
    inbox.proposals, inbox.proposals_bytes = datas[:], sum(map(len, datas))
    assert inbox.take(()).proposals == datas[:2]
    assert inbox.proposals_bytes == sum(map(len, datas[2:]))
    assert inbox.take(()).proposals == datas[2:4]
    assert inbox.take(()).proposals == datas[4:]
    assert not inbox.has_input


def test_appends_that_piled_up_are_spread_over_batches_in_order() -> None:
    inbox = Inbox()
    messages = [
        Message(MessageKind.APPEND, 1, 2, 1, index, entries=[Entry(1, index + 1, 0, HALF)])
        for index in range(3)
    ]
    messages.append(Message(MessageKind.HEARTBEAT, 1, 2, 1))
    inbox.messages = messages[:]
    assert inbox.take(()).messages == messages[:2]
    assert inbox.has_input
    assert inbox.take(()).messages == messages[2:]
    assert not inbox.has_input


def test_withdrawn_proposals_give_back_their_bytes() -> None:
    inbox = Inbox()
    inbox.proposals = [b"old", b"newer"]
    inbox.proposals_bytes = 8
    inbox.withdraw(lambda data: data == b"old")
    assert (inbox.proposals, inbox.proposals_bytes) == ([b"newer"], 5)
