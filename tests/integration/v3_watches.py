"""Clients that watch v3's keys under faults: they resume as clients should, and keep all they hear.

Each goes from member to member, and asks there for what follows the last revision that it has heard
of.
"""

import random
import threading
import time
from collections.abc import Callable, Sequence

from google.protobuf.message import DecodeError

from etcdpy.http.grpc.client_connection import TIMED_OUT
from etcdpy.pb import kv_pb2
from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.blocking_client import BlockingClient, BlockingStream
from tests.integration.revisions import Event, History, Version, Watched
from tests.integration.sessions import Target, Targets
from tests.integration.v3_calls import version_of
from tests.integration.v3_sessions import UNKNOWN, is_refused

PATH = "/etcdserverpb.Watch/Watch"
#: How long a client stays at a member, and how often.
STAYS_S = {1.0: 3, 4.0: 3, 15.0: 1}
RETRY_S = 0.05


class KeysWatch(threading.Thread):
    """One client that watches everything, from the first moment that a member lets it."""

    def __init__(self, name: str, history: History, targets: Targets, seed: str) -> None:
        super().__init__(name=name, daemon=True)
        self.ending = threading.Event()
        self.told = Watched(name)
        self._history = history
        self._targets = targets
        self._random = random.Random(seed)
        history.watches.append(self.told)

    def run(self) -> None:
        while not self.ending.wait(RETRY_S * self._random.random()):
            target = self._random.choice(self._targets())
            (stay_s,) = self._random.choices(list(STAYS_S), list(STAYS_S.values()))
            with BlockingClient([target.url]) as client:
                self._listen(target, client.open(PATH, timeout_s=stay_s))

    def has_heard(self, revision: int) -> bool:
        """Tell whether it was told of everything up to `revision`."""
        return self.told.expected > revision

    def _listen(self, target: Target, stream: BlockingStream) -> None:
        """Take what one member tells, until it ends or there is a reason to leave."""
        everything = rpc.WatchCreateRequest(
            key=b"\0", range_end=b"\0", prev_kv=True, start_revision=self.told.expected
        )
        stream.send(rpc.WatchRequest(create_request=everything).SerializeToString())
        while not self.ending.is_set() and (message := stream.receive()) is not None:
            if self.ending.is_set():
                return  # the history does not know what is written after the end
            try:
                if not self._take(rpc.WatchResponse.FromString(message)):
                    return
            except DecodeError as error:
                self._history.blame(f"{self.name} was told by {target}: {error}")
        status = stream.status or TIMED_OUT
        is_usual = status.code in UNKNOWN or is_refused(status)
        if (
            not is_usual and status.text != TIMED_OUT.text
        ):  # for which etcd 3.4 has a code of its own
            self._history.blame(f"{self.name} was refused by {target}: {status}")

    def _take(self, response: rpc.WatchResponse) -> bool:
        """Keep what a response says; return whether more comes."""
        told = self.told
        if response.compact_revision:
            told.gaps.append((told.expected, response.compact_revision))
            told.expected = max(told.expected, response.compact_revision)
        if response.created and not told.expected:
            told.began = told.expected = response.header.revision + 1
        if response.canceled:
            return False
        for event in response.events:
            revision = event.kv.mod_revision
            if revision < told.expected:
                self._history.blame(f"{self.name} was told of {revision} after {told.expected}")
            told.events.append(self._parse(event))
        if response.events:  # all of a revision comes at once
            told.expected = response.events[-1].kv.mod_revision + 1
        return True

    def _parse(self, event: kv_pb2.Event) -> Event:
        return event_of(event, version_of)


def event_of(event: kv_pb2.Event, parse: Callable[[kv_pb2.KeyValue], Version]) -> Event:
    """Return an event as the history records it; `parse` converts its key-value pairs."""
    kv, is_put = event.kv, event.type == kv_pb2.Event.PUT
    before = parse(event.prev_kv) if event.HasField("prev_kv") else None
    left = parse(kv) if is_put else None
    return Event(kv.key, kv.mod_revision, left, before, time.monotonic())


def start_keys_watches(
    history: History, targets: Targets, count: int, seed: str
) -> Sequence[KeysWatch]:
    """Start watches whose choices follow from `seed`."""
    watches = [KeysWatch(f"v3 watch {i}", history, targets, f"{seed}.vw{i}") for i in range(count)]
    for watch in watches:
        watch.start()
    return watches
