"""The scenarios. Each records faults: what went wrong, in words without counts or times."""

import signal
import threading
import time
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from typing import Any, NamedTuple

from tests.acceptance.libraries.catalog import Feature, Library
from tests.acceptance.libraries.client import PATIENCE_S, CallError, Client, HangError, Replies
from tests.acceptance.libraries.servers import (
    LOGIN,
    Servers,
    Stored,
    let_tokens_expire,
    put_as_root,
    read,
)
from tests.harness.process import Member, wait_until
from tests.harness.unready import Unready

WRITERS = 32
#: The key whose events show that a watch has started.
PROBE = "probe"
#: A write that was forwarded to a dead leader fails only after many seconds. Its writer moves on.
ABANDON_AFTER_S = 1.0
#: Well below the election timeout.
LEADER_PAUSE_S = 0.4


class Trial(ExitStack):
    """One run of a scenario, with one library on one kind of server, below a prefix of its own."""

    def __init__(
        self, servers: Servers, command: Sequence[str], library: Library, silence_s: float
    ) -> None:
        """A watch, or a put beside an unready member, counts as hanging after `silence_s`."""
        super().__init__()
        self.servers, self.api, self.lacks = servers, library.api, library.lacks
        self.prefix = f"/{uuid.uuid4().hex[:8]}/"
        self.faults: set[str] = set()
        self.ignored = {self.prefix + PROBE}  # keys that need not be stored or seen
        self._command = command
        self.silence_s = silence_s

    def connect(self, *members: Member, **settings: Any) -> None:
        """Start the driver. By default it gets the cluster's members, the followers first."""
        if not members:
            members = (*self.servers.cluster.followers(), self.servers.cluster.leader())
        self.members = members
        urls = [member.client_url for member in members]
        self.client = Client(self._command, {"urls": urls, **settings})
        self.callback(self.client.close)

    @contextmanager
    def recording(self) -> Iterator[None]:
        """Record a failed command as a fault, and continue after the block."""
        try:
            yield
        except CallError as error:
            self.faults.add(str(error))

    def expect(self, condition: Any, fault: str) -> None:
        if not condition:
            self.faults.add(fault)

    def pairs(self, count: int, value_bytes: int) -> dict[str, str]:
        return {f"{self.prefix}{at}": str(at).ljust(value_bytes, "v") for at in range(count)}

    def stored(self) -> Stored:
        """Read the prefix at the last member, which no scenario stops."""
        revision, pairs = read(self.members[-1], self.api, self.prefix)
        return Stored(revision, {key: pairs[key] for key in pairs if key not in self.ignored})

    def put(self, key: str, value: str) -> None:
        self.client.call("put", key, value=value)

    def try_put(self, key: str, value: str, patience_s: float = PATIENCE_S) -> bool:
        """Return whether a put succeeds. It may fail, or exceed a short patience, but not hang."""
        try:
            self.client.start("put", key, value=value).next(patience_s)
        except CallError as error:
            self.expect(patience_s < PATIENCE_S or not isinstance(error, HangError), str(error))
            return False
        return True

    def put_all(self, pairs: Mapping[str, str], writer_count: int = WRITERS) -> None:
        with ThreadPoolExecutor(writer_count) as writers:
            list(writers.map(self.put, pairs, pairs.values()))

    def watch(self) -> Replies:
        """Start a watch, and write until it sees that. Few libraries say when it has started."""
        watch = self.client.start("watch", self.prefix, revision=0)

        def has_started() -> bool:
            self.put(self.prefix + PROBE, "x")
            return not watch.lines.empty()

        wait_until(has_started, PATIENCE_S, "the watch starts")
        return watch

    def expect_events(
        self, watch: Replies, expected: Mapping[str, str], may_repeat: bool = False
    ) -> None:
        """Check that a watch delivers these events, in this order and once each."""
        seen: dict[str, str] = {}
        with self.recording():
            while len(seen) < len(expected):
                line = watch.next(self.silence_s)
                if "event" not in line:
                    raise CallError("watch ends")
                key, value = line["event"]
                if key not in self.ignored:
                    self.expect(may_repeat or key not in seen, "watch repeats events")
                    seen[key] = value
            self.expect(seen == expected, "watch has wrong events")
            self.expect(may_repeat or list(seen) == list(expected), "watch reorders events")


def _watch_writes(trial: Trial, pairs: Mapping[str, str], writer_count: int = WRITERS) -> None:
    watch = trial.watch()
    trial.put_all(pairs, writer_count)
    stored = trial.stored().pairs
    trial.expect(stored == pairs, "writes are lost")
    trial.expect_events(watch, stored)


def burst(trial: Trial) -> None:
    trial.connect()
    _watch_writes(trial, trial.pairs(640, 1000))


def large_values(trial: Trial) -> None:
    """All are written at once, and together they exceed gRPC's limit of 4 MiB for a response."""
    trial.connect()
    pairs = trial.pairs(100, 100_000) | trial.pairs(1, 1_000_000)
    _watch_writes(trial, pairs, writer_count=len(pairs))
    key = next(iter(pairs))
    trial.expect(trial.client.call("get", key) == pairs[key], "get has a wrong value")


def large_deletion(trial: Trial) -> None:
    trial.connect()
    pairs = trial.pairs(500, 10)
    trial.put_all(pairs)
    for member in trial.members:  # a watch at a member that lags would see the last puts
        read(member, trial.api, trial.prefix)
    watch = trial.watch()
    trial.client.call("delete", trial.prefix)
    trial.expect(not trial.stored().pairs, "keys remain")
    deleted = [trial.prefix.rstrip("/")] if trial.api == "v2" else sorted(pairs)
    trial.expect_events(watch, dict.fromkeys(deleted, ""))


def resume(trial: Trial) -> None:
    """A watch from an old revision delivers the events since then, and continues with new ones."""
    trial.connect()
    revision = trial.stored().revision + 1
    trial.put_all(trial.pairs(300, 10))
    watch = trial.client.start("watch", trial.prefix, revision=revision)
    trial.expect_events(watch, trial.stored().pairs)
    if not trial.faults:
        trial.put(trial.prefix + "new", "x")
        trial.expect_events(watch, {trial.prefix + "new": "x"})


def long_list(trial: Trial) -> None:
    trial.connect()
    pairs = trial.pairs(1000, 2000)
    trial.put_all(pairs)
    for member in trial.members:  # v2 reads are local by default
        read(member, trial.api, trial.prefix)
    listed = trial.client.call("list", trial.prefix)
    trial.expect(sorted(map(tuple, listed)) == sorted(pairs.items()), "list has wrong pairs")


def _disrupt(trial: Trial, stop: Callable[[], None], is_graceful: bool) -> None:
    """Stop a member under writes and a watch, and start it again. Writes may fail in between."""
    watch = trial.watch()
    before = trial.stored()
    pairs = trial.pairs(640, 10)  # fewer than the 1,000 events that v2 keeps for a slow watch
    patience_s = PATIENCE_S if is_graceful else ABANDON_AFTER_S
    early = list(pairs)[: 4 * WRITERS]
    is_stopping = threading.Event()

    def write(key: str) -> bool:
        if key not in early:
            is_stopping.wait(PATIENCE_S)  # otherwise a fast library could finish before the stop
        return trial.try_put(key, pairs[key], patience_s)

    with ThreadPoolExecutor(WRITERS) as writers:
        puts = {key: writers.submit(write, key) for key in pairs}
        puts[early[2 * WRITERS]].result()
        is_stopping.set()
        stop()
    acknowledged = {key for key, put in puts.items() if put.result()}
    trial.servers.cluster.leader()
    after = trial.stored()
    has_repeats = after.revision - before.revision > len(after.pairs)
    trial.expect(acknowledged <= after.pairs.keys(), "writes are lost")
    if is_graceful:
        trial.expect(after.pairs.keys() <= acknowledged, "writes are applied but not answered")
        trial.expect(not has_repeats, "writes are applied twice")
    else:
        trial.ignored |= pairs.keys() - acknowledged  # they may still be applied
    trial.servers.cluster.restart()
    last = trial.prefix + "last"
    deadline = time.monotonic() + PATIENCE_S
    while not trial.try_put(last, "x") and time.monotonic() < deadline:
        time.sleep(0.05)
    stored = trial.stored().pairs
    trial.expect(last in stored, "writes do not resume")
    trial.expect_events(watch, stored, may_repeat=has_repeats)


def graceful_stop(trial: Trial) -> None:
    """The client's first member, a follower, gets SIGTERM."""
    trial.connect()
    follower, _, leader = trial.members

    def stop() -> None:
        leader.send_signal(signal.SIGSTOP)  # so that writes are pending when the signal arrives
        time.sleep(LEADER_PAUSE_S / 2)
        follower.send_signal(signal.SIGTERM)
        time.sleep(LEADER_PAUSE_S / 2)
        leader.send_signal(signal.SIGCONT)
        follower.wait_exit()

    _disrupt(trial, stop, is_graceful=True)


def killed_leader(trial: Trial) -> None:
    """A client with one endpoint is connected to a follower."""
    first, last = trial.servers.cluster.followers()
    leader = trial.servers.cluster.leader()
    trial.connect(first, leader, last)
    _disrupt(trial, leader.kill, is_graceful=False)


def _pass_by(trial: Trial, state: Unready) -> None:
    """The client's first member cannot serve, but the other two can."""
    trial.connect(*trial.servers.with_unready(state), uses_all_urls=True)
    pairs = trial.pairs(30, 10)  # enough for a library that draws a member for each call
    for key, value in pairs.items():
        try:
            trial.client.start("put", key, value=value).next(trial.silence_s)
        except HangError:
            raise
        except CallError as error:
            trial.faults.add(str(error))
    if not trial.faults:
        trial.expect(trial.stored().pairs == pairs, "writes are lost")
        watch = trial.watch()
        trial.put(trial.prefix + "new", "x")
        trial.expect_events(watch, {trial.prefix + "new": "x"})


def starting_member(trial: Trial) -> None:
    _pass_by(trial, Unready.STARTING)


def joining_member(trial: Trial) -> None:
    _pass_by(trial, Unready.JOINING)


def suspended_member(trial: Trial) -> None:
    _pass_by(trial, Unready.SUSPENDED)


def expired_token(trial: Trial) -> None:
    """After the token has expired, an open watch continues and a write succeeds."""
    key = trial.prefix + "later"
    settings = {"user": LOGIN["name"], "password": LOGIN["password"]}
    if Feature.TLS in trial.lacks:
        member = trial.servers.with_auth
    else:  # python-etcd3 sends its token only over TLS
        member = trial.servers.with_auth_and_tls
        settings["ca"] = str(trial.servers.files.authority.path)

    def log_in() -> bool:  # on a busy machine the token may expire before its first use
        trial.connect(member, **settings)
        return trial.try_put(trial.prefix + PROBE, "x")

    wait_until(log_in, PATIENCE_S, "a write with a new token")
    watch = trial.watch()
    let_tokens_expire(member)
    put_as_root(member, key, "x")
    trial.expect_events(watch, {key: "x"})
    trial.put(key, "y")


def tls(trial: Trial) -> None:
    """A burst with a client certificate, in which some values span several TLS records."""
    files = trial.servers.files
    paths = {"ca": files.authority.path, "cert": files.client.cert, "key": files.client.key}
    trial.connect(trial.servers.with_tls, **{name: str(path) for name, path in paths.items()})
    _watch_writes(trial, trial.pairs(200, 1000) | trial.pairs(2, 20_000))


class Scenario(NamedTuple):
    run: Callable[[Trial], None]
    needs: Feature = Feature.NONE

    @property
    def name(self) -> str:
        return self.run.__name__


SCENARIOS = (
    Scenario(burst),
    Scenario(large_values),
    Scenario(large_deletion),
    Scenario(resume, Feature.RESUME),
    Scenario(long_list),
    Scenario(graceful_stop),
    Scenario(killed_leader),
    Scenario(starting_member, Feature.ENDPOINTS),
    Scenario(joining_member, Feature.ENDPOINTS),
    Scenario(suspended_member, Feature.ENDPOINTS),
    Scenario(expired_token, Feature.TOKEN),
    Scenario(tls, Feature.TLS),
)
