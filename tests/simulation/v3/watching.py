"""A client that watches v3's keys, and what it must have heard in the end.

It is the other side of a stream of the real service: it reads slowly at times, asks how far it has
been told, loses its connection, and goes on at any member from behind what it knows.  So it hears
each change once, in order, a whole revision at a time; only what it was told to be compacted can be
missing.
Source: spec/v3/watch.md, and "Watches" in spec/v3/lessons.md.
"""

from collections.abc import Iterable, Iterator, Sequence
from random import Random
from types import SimpleNamespace
from typing import TYPE_CHECKING, cast

from etcdpy.http.grpc.metrics import CallMetrics
from etcdpy.pb import rpc_pb2
from etcdpy.server.v3.watch.memory import WatchMemory
from etcdpy.server.v3.watch.service import WatchStream
from tests.mvcc.listeners import Received, received_from
from tests.mvcc.model import Model, selects
from tests.simulation.scheduler import SECOND, Scheduler
from tests.simulation.v3.keyspace import ALL, KEYS, PAIR
from tests.simulation.violation import Violation

if TYPE_CHECKING:
    from etcdpy.http.grpc.calls import Call
    from tests.simulation.member import SimulatedMember
    from tests.simulation.v3.backend import Services

HEARD_ONCE = "v3's watches hear each change once and in order"
HEARD_ALL = "v3's watches miss nothing"
PROGRESS = "progress is told after every event up to it"

SLOWNESS = 0.1  # how often a client stops to read
WAITING_BYTES = 1 << 20  # what waits for it then
REST_S = 0.02
CLIENTS_MAX = 16
ROUNDS_MAX = 20  # of asking for progress, in which a client hears all that there is

NOPUT, NODELETE = rpc_pb2.WatchCreateRequest.NOPUT, rpc_pb2.WatchCreateRequest.NODELETE


class Connection:
    """A call as the service has it: `send` is what it sends, which arrives at once."""

    #: It has no token: its certificate names a user who may hear everything.
    head = SimpleNamespace(token=None)
    certificate_names = ("root",)
    metrics = CallMetrics()  # without accounting or an audit log

    def __init__(self, watching: "Watching", services: "Services") -> None:
        self.is_over = self.is_writing_paused = False
        self.waiting_bytes = 0
        self.method = self
        self.services = services
        self._watching = watching
        call = cast("Call", self)
        self.sender, self.window = self, WAITING_BYTES  # a connection of its own
        memory = WatchMemory(services.loop.call_later)
        self.stream = WatchStream(
            call, services.context, services.dispatcher, services.loop, memory
        )

    def send(self, message: bytes) -> None:
        """See Call."""
        self._watching.hear(self, rpc_pb2.WatchResponse.FromString(message))

    def send_parts(self, size: int, parts: Iterable[bytes]) -> None:
        """See Call: a large message, which is made in pieces."""
        message = b"".join(parts)
        assert len(message) == size
        self.send(message)

    def fail_with_error(self, error: Exception) -> None:
        """See Call: an error is a finding, unless the member stops for a failed read."""
        if self.services.engine.failure is None or isinstance(error, Violation):
            raise error
        self.is_over = True

    abort_with_error = fail_with_error

    def rest(self) -> None:
        """Take nothing for a while."""
        if not self.waiting_bytes:
            self.waiting_bytes = WAITING_BYTES
            self.services.loop.call_later(REST_S, self._go_on)

    def _go_on(self) -> None:
        self.waiting_bytes = 0
        if self._watching.connection is self:
            self.stream.resume()


class Watching:
    """One client.  `expected` is the first revision of which it has not heard all."""

    def __init__(self, number: int, request: rpc_pb2.WatchCreateRequest, random: Random) -> None:
        """`request` is the first one; its `start_revision` 0 is the next there will be."""
        self.number = number
        self.connection: Connection | None = None
        self.began = self.expected = request.start_revision
        self._request = request
        self._random = random
        self._heard: list[Received] = []
        self._gaps: list[tuple[int, int]] = []  # [low, high), told to be compacted

    def connect(self, services: "Services") -> None:
        """Go on at a member."""
        assert self.connection is None
        self.connection = Connection(self, services)
        services.watching[self.number] = self
        self._request.start_revision = self.expected
        self.connection.stream.handle_request(rpc_pb2.WatchRequest(create_request=self._request))

    def disconnect(self) -> None:
        """Lose the connection, and what is on its way."""
        connection, self.connection = self.connection, None
        if connection is not None:
            del connection.services.watching[self.number]
            connection.is_over = True
            connection.stream.close()

    def ask_progress(self) -> None:
        """Ask how far it has been told."""
        if self.connection is not None:
            request = rpc_pb2.WatchRequest(progress_request=rpc_pb2.WatchProgressRequest())
            self.connection.stream.handle_request(request)

    def hear(self, connection: Connection, response: rpc_pb2.WatchResponse) -> None:
        """Take what the service says.  Raises: Violation for what may not come now."""
        revision = response.header.revision
        if connection is not self.connection:
            return
        if response.created:
            if not self.began:
                self.began = self.expected = revision + 1
        elif response.compact_revision:
            self._skip(response.compact_revision)
            self.disconnect()
            self.connect(connection.services)
        elif response.canceled:
            raise Violation(HEARD_ALL, f"{self} was ended: {response}")
        elif response.events:
            self._take(response)
            if self._random.random() < SLOWNESS:
                connection.rest()
        else:
            self.expected = max(self.expected, revision + 1)

    def _skip(self, compacted: int) -> None:
        """Go on where history begins, as a client does that has read all keys there."""
        if compacted <= self.expected:
            raise Violation(
                HEARD_ALL, f"{self} waits for {self.expected}, told {compacted} is gone"
            )
        self._gaps.append((self.expected, compacted))
        self.expected = compacted

    def _take(self, response: rpc_pb2.WatchResponse) -> None:
        next_revision = self.expected
        for event in response.events:
            revision = event.kv.mod_revision
            if revision < next_revision:
                raise Violation(HEARD_ONCE, f"{self} heard of {revision} after {next_revision - 1}")
            next_revision = revision
            self._heard.append(received_from(event))
        if response.header.revision < next_revision:
            raise Violation(HEARD_ONCE, f"{self} heard of {next_revision} before its time")
        self.expected = next_revision + 1

    def check(self, model: Model) -> None:
        """Compare with all that there was to hear.  Raises: Violation."""
        wanted = list(self._events(model)) if self.began else []
        heard = [kv for kv, _ in self._heard]
        if heard != [kv for kv, _ in wanted]:
            missed = [kv for kv, _ in wanted if kv not in heard]
            extra = [kv for kv in heard if kv not in [kv for kv, _ in wanted]]
            raise Violation(HEARD_ALL, f"{self} missed {missed[:3]}, had {extra[:3]} too many")
        for (kv, former), (_, expected) in zip(self._heard, wanted, strict=True):
            is_compacted = kv.mod_revision - 1 < model.compacted
            if former != expected and (former is not None or not is_compacted):
                raise Violation(HEARD_ALL, f"{self}: before {kv} was {expected}, told {former}")

    def _events(self, model: Model) -> Iterator[Received]:
        request = self._request
        for revision in range(max(self.began, 2), model.revision + 1):
            if any(low <= revision < high for low, high in self._gaps):
                continue
            for kv in model.events[revision]:
                unwished = NOPUT if kv.version else NODELETE
                if selects(request, kv.key) and unwished not in request.filters:
                    is_told = request.prev_kv and kv.version != 1
                    yield kv, model.states[revision - 1].get(kv.key) if is_told else None

    def __str__(self) -> str:
        return f"watch {self.number} of {self._request.key!r} from {self.began}"


class WatchingClients:
    """All clients that watch v3's keys in one run."""

    def __init__(self, seed: int, key_count: int) -> None:
        self.all: list[Watching] = []
        self._seed = seed
        self._key_count = key_count

    def act(self, member: "SimulatedMember", b: int, c: int, revision: int) -> None:
        """Have one begin or go on at `member`, lose its connection, or ask for progress.

        `revision` is one that clients know.
        """
        one = self.all[b % len(self.all)] if self.all else None
        if one is not None and c % 4 == 0:
            one.ask_progress()
        elif one is not None and (c % 4 == 1 or len(self.all) >= CLIENTS_MAX):
            one.disconnect()
            one.connect(member.services)
        else:
            request = self._request(b, c // 4, revision)
            one = Watching(len(self.all), request, Random(f"{self._seed}/{len(self.all)}/watching"))
            self.all.append(one)
            one.connect(member.services)

    def _request(self, b: int, c: int, revision: int) -> rpc_pb2.WatchCreateRequest:
        key = KEYS + b"%d" % (b % self._key_count)
        low, high = ((key, b""), (KEYS, KEYS + b"9"), (PAIR[0], b"p0"), ALL)[b % 4]
        starts = (0, max(1, revision - c % 40), revision, revision + c % 20)
        filters = ((), (), (NOPUT,), (NODELETE,))[c // 4 % 4]
        return rpc_pb2.WatchCreateRequest(
            key=low,
            range_end=high,
            start_revision=starts[c % 4],
            prev_kv=b % 3 == 0,
            filters=filters,
        )

    def judge(
        self, members: Sequence["SimulatedMember"], scheduler: Scheduler, model: Model
    ) -> None:
        """Have all hear the rest at members that have it, and look at what they heard."""
        for _ in range(ROUNDS_MAX):
            behind = [one for one in self.all if one.expected <= model.revision]
            if not behind:
                break
            for one in behind:
                if one.connection is None:
                    one.connect(members[one.number % len(members)].services)
                one.ask_progress()
            scheduler.run_until(scheduler.now + SECOND)
        else:
            raise Violation(HEARD_ALL, f"{behind[0]} waits for {behind[0].expected} for ever")
        for one in self.all:
            one.check(model)
