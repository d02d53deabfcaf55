"""The accounting itself: prefixes, sampling, the tables' limits and the history."""

import gc
import sys
from random import Random

import pytest

from etcdpy.http.usage import latencies
from etcdpy.http.usage.clients import Client
from etcdpy.http.usage.origin import CREDENTIAL_BYTES_MAX, Account
from etcdpy.http.usage.prefixes import PREFIX_BYTES_MAX, Prefix, prefix_of
from etcdpy.http.usage.table import ROWS_KEPT, ROWS_MAX, Table
from etcdpy.http.usage.usage import HISTORY_MAX, LARGE_BYTES, WINDOW_TICKS, Usage

#: The limit that the docstring of `etcdpy.http.usage` states.
MEMORY_BYTES_MAX = 16 * 1024 * 1024


def address(name: str) -> Client:
    return Client("address", name.encode())


def find_prefix(request: bytes) -> Prefix | None:
    return Prefix("v3", request.rstrip(b"\0")) if request else None


def request(usage: Usage, account: Account, path: bytes, size: int = 10) -> None:
    """Count a request as the servers do."""
    account.requests += 1
    if account.requests >= account.due or size >= LARGE_BYTES:
        weight = usage.weigh(account, size)
        if weight:
            usage.add_serialized_sample(account, path, find_prefix, weight, False, size, 1)


@pytest.mark.parametrize(
    ("key", "is_range", "path"),
    [
        (b"/registry/pods/default/web", False, b"/registry/pods/"),
        (b"registry/pods/web", False, b"registry/pods/"),
        (b"/secrets/name", False, b"/secrets/"),
        (b"/name", False, b"/"),
        (b"name", False, b""),
        (b"", False, b""),
        (b"/", False, b""),
        (b"/a/b/", False, b"/a/"),
        (b"/a/b/", True, b"/a/b/"),
        (b"/a/" + b"x" * PREFIX_BYTES_MAX + b"/c", False, b"/a/"),
        (b"x" * PREFIX_BYTES_MAX + b"/c", True, b""),
    ],
)
def test_a_prefix_has_two_segments_and_is_never_the_key(
    key: bytes, is_range: bool, path: bytes
) -> None:
    assert prefix_of("v3", key, is_range).path == path


def test_a_loop_over_prefixes_is_estimated_and_a_quiet_client_stays_exact() -> None:
    usage = Usage(seed=1)
    busy = Account(address("busy"))
    quiet = Account(address("quiet"))
    for _ in range(WINDOW_TICKS):
        for step in range(8192):
            request(usage, busy, b"/one/" if step % 4 else b"/other/")
            if step % 2048 == 2000:
                request(usage, quiet, b"/quiet/")
            if step == 5000:
                request(usage, busy, b"/large/", LARGE_BYTES)
        usage.tick(0)
    snapshot = usage.snapshot()
    assert [(c.client.name, c.counts.requests, c.prefix) for c in snapshot.clients] == [
        (b"busy", 4 * 8193, ("v3", b"/one/")),
        (b"quiet", 16, ("v3", b"/quiet/")),
    ]
    counts = {each.prefix.path: each.counts for each in snapshot.prefixes}
    assert counts[b"/one/"].requests == pytest.approx(3 * 8192, rel=0.15)
    assert counts[b"/other/"].requests == pytest.approx(8192, rel=0.25)
    assert (counts[b"/quiet/"].requests, counts[b"/large/"].bytes_out) == (16, 4 * LARGE_BYTES)


@pytest.mark.parametrize("seed", range(5))
def test_deferred_samples_give_the_same_snapshots_as_immediate_ones(seed: int) -> None:
    random = Random(seed)
    deferring = Usage(lambda: 0.0)
    immediate = Usage(lambda: 0.0)
    accounts = [(Account(address(name)), Account(address(name))) for name in "abc"]
    for _ in range(10):
        for _ in range(random.choice([0, 30, 400])):  # the last exceeds the room for requests
            one, other = random.choice(accounts)
            size = random.randrange(20_000)
            message = random.choice([b"", (b"/%d/" % random.randrange(5)).ljust(size, b"\0")])
            is_write = random.random() < 0.5
            weight, bytes_out, took_ns = (random.randrange(1, 10**9) for _ in range(3))
            for usage, account in ((deferring, one), (immediate, other)):
                account.requests += 1
                usage.weigh(account, 0)
            deferring.add_serialized_sample(
                one, message, find_prefix, weight, is_write, bytes_out, took_ns
            )
            immediate.add_sample(
                other, find_prefix(message), weight, is_write=is_write, bytes_in=len(message),
                bytes_out=bytes_out, took_ns=took_ns,
            )  # fmt: skip
        deferring.tick(0)
        immediate.tick(0)
        if random.random() < 0.6:
            assert deferring.snapshot(5) == immediate.snapshot(5)


def test_no_prefix_is_looked_for_until_the_tick() -> None:
    usage = Usage()
    account = Account(address("a"))
    found = []
    usage.add_serialized_sample(account, b"request", found.append, 1, False, 0, 0)
    assert found == []
    usage.tick(0)
    assert found == [b"request"]


def test_the_bytes_of_many_events_are_estimated_without_bias() -> None:
    usage = Usage(seed=2)
    small = usage.open_watch(address("small"), Prefix("v3", b"/s/"))
    large = usage.open_watch(address("large"), Prefix("v3", b"/l/"))
    for _ in range(WINDOW_TICKS):
        for _ in range(5000):
            small.count(100)
            large.count(300)
        usage.tick(0)
    sent = [each.counts.bytes_out for each in usage.snapshot().clients]
    assert sent == pytest.approx([6_000_000, 2_000_000], rel=0.25)


def test_a_request_leaves_the_snapshot_after_the_window_but_a_watcher_stays() -> None:
    usage = Usage()
    request(usage, Account(address("a")), b"/a/")
    watch = usage.open_watch(address("w"), Prefix("v2", b"/w/"))
    for _ in range(WINDOW_TICKS + 1):
        usage.tick(0)
    assert [(c.client.name, c.counts.watchers) for c in usage.snapshot().clients] == [(b"w", 1)]
    watch.close()
    usage.tick(0)
    assert usage.snapshot()[2:5] == (0, [], [])


def test_a_key_with_its_share_of_the_load_is_kept_even_if_it_comes_last() -> None:
    table = Table()
    late = address("late")
    for number in range(ROWS_MAX):
        table.get_row(address(f"early {number}")).requests += 20
    for number in range(60_000):
        table.get_row(address(str(number))).requests += 1
        if number % (ROWS_KEPT // 2) == 0:
            table.get_row(late).requests += 1
        assert len(table.rows) <= ROWS_MAX
    assert table.rows[late].requests > 0.9 * 60_000 / (ROWS_KEPT // 2)


def size_of(root: object) -> int:
    """Return the memory of all objects that `root` refers to, except code."""
    sizes = {}
    found = [root]
    while found:
        each = found.pop()
        if id(each) not in sizes and not callable(each):
            sizes[id(each)] = sys.getsizeof(each)
            found += gc.get_referents(each)
    return sum(sizes.values())


def flood(count: int) -> int:
    """Send requests from `count` clients to as many prefixes; return the memory used."""
    peak_bytes = 0
    usage = Usage(seed=3)
    hammer = Account(address("hammer"))
    usage.v2_users.lookup = usage.v3_users.lookup = lambda token: token[:300]
    for _ in range(50):
        usage.open_watch(hammer.client, Prefix("v3", b"/hot/"))
    for number in range(count):
        name = f"{number:0256}"
        account = usage.origin_of((f"10.{number}", 1), (name,)).account
        if number % 2:
            users = usage.v2_users if number % 4 == 1 else usage.v3_users
            account = users.find(name.encode().ljust(CREDENTIAL_BYTES_MAX)) or account
        path = b"/%062d/" % number
        request(usage, account, path.ljust(4096, b"\0"), LARGE_BYTES)  # each is a sample
        usage.open_watch(account.client, Prefix("v3", path))
        if number % 10 == 0:
            request(usage, hammer, b"/hot/", LARGE_BYTES)
        if (number + 1) % (count // 5) == 0:
            if number > count * 0.9:
                peak_bytes = size_of(usage)
            usage.tick(number)
            snapshot = usage.snapshot()
    first = snapshot.clients[0]
    assert (first.client, first.prefix) == (hammer.client, ("v3", b"/hot/"))
    assert (first.counts.requests, first.counts.watchers) == (count // 10 * 4 // 5, 50)
    assert snapshot.prefixes[0].prefix.path == b"/hot/"
    return peak_bytes


@pytest.mark.parametrize("count", [5000, pytest.param(1_000_000, marks=pytest.mark.soak)])
def test_distinct_clients_and_prefixes_neither_fill_memory_nor_hide_the_busiest(count: int) -> None:
    assert flood(count) < MEMORY_BYTES_MAX


def test_the_history_has_one_entry_per_second_even_if_the_clock_is_set_back() -> None:
    usage = Usage()
    account = Account(address("a"))
    for wall_ms in range(0, 400_000, 500):
        request(usage, account, b"")
        usage.tick(wall_ms + 7)
    history = usage.snapshot(1000).history
    assert [each.time_ms for each in history] == list(range(100_000, 400_000, 1000))
    assert [each.totals.requests for each in history] == [2] * HISTORY_MAX
    usage.tick(200_000)
    assert [each.time_ms for each in usage.snapshot(2).history] == [199_000, 200_000]


def test_quantiles_are_within_a_tenth() -> None:
    random = Random(0)
    histogram = dict[int, int]()
    times_ns = sorted(int(random.lognormvariate(14, 1)) for _ in range(2000))
    for took_ns in times_ns:
        latencies.observe(histogram, took_ns)
    for fraction in (0.5, 0.99):
        exact_ms = times_ns[int(fraction * 2000)] / 1e6
        assert latencies.quantile_ms(histogram, fraction) == pytest.approx(exact_ms, rel=0.1)
    assert latencies.quantile_ms({}, 0.5) == 0


@pytest.mark.parametrize(
    ("peer", "names", "client"),
    [
        (("::ffff:127.0.0.9", 1, 0, 0), (), ("address", b"127.0.0.9", "")),
        ("", (), ("address", b"@", "")),
        (("127.0.0.9", 1), ("api", "authority"), ("certificate", b"api", "")),
        (("127.0.0.9", 1), ("", "authority"), ("address", b"127.0.0.9", "")),
    ],
)
def test_a_client_is_its_certificate_name_or_else_its_address(
    peer: object, names: tuple[str, ...], client: Client
) -> None:
    assert Usage().origin_of(peer, names).v3_client(b"unknown token") == client


@pytest.mark.interpreted
def test_a_step_that_cannot_be_stored_fails_only_one_tick():
    usage = Usage()
    usage.add_sent(address("a"), None, 2**64)
    usage.tick(10_000)
    with pytest.raises(OverflowError):
        usage.tick(20_000)
    for wall_ms in range(30_000, 700_000, 10_000):
        usage.tick(wall_ms)
    assert len(usage.snapshot(HISTORY_MAX).history) == 69
