"""v3's `restore` changes only the keys that it was asked to, and fails if it leaves one out."""

import pytest

from tests.cli.etcdctl.backups import save
from tests.cli.etcdctl.cluster import LEAVES_SOCKETS, started
from tests.harness.process import Kind

pytestmark = LEAVES_SOCKETS


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    yield from started(Kind.ETCDPY, tmp_path_factory)


@pytest.fixture
def ctl(server):
    server("del", "--prefix", "/")
    return server


def history_flags(ctl):
    return (f"--rev={ctl.json('get', '/', '-w', 'json')['header']['revision']}",)


@pytest.fixture(params=["history", "snapshot"])
def remember(request, ctl, tmp_path):
    """Provide a function that returns the flags which restore the present state."""
    if request.param == "history":
        return lambda: history_flags(ctl)
    return lambda: ("--from", save(ctl, tmp_path), "--overwrite")


def values(ctl):
    kvs = ctl.json("get", "--prefix", "/", "-w", "text-json").get("kvs", [])
    return {kv["key"]: kv.get("value", "") for kv in kvs}


def test_newer_keys_are_deleted_only_with_prune(ctl, remember):
    ctl("put", "/app/old", "v")
    flags = remember()
    ctl("put", "/app/new", "v")
    ctl("put", "/app/leased", "v", "--ttl=900")
    code, out, errors = ctl.run("restore", "/app/", *flags)
    assert (code, list(values(ctl))) == (0, ["/app/leased", "/app/new", "/app/old"])
    assert b"? /app/new: did not exist then; --prune deletes it" in out
    assert b"Kept 1 newer keys; --prune deletes them" in errors
    assert "? /app/leased: did not exist then; it stays" in ctl(
        "restore", "/app/", *flags, "--prune"
    )
    assert list(values(ctl)) == ["/app/leased", "/app/old"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "restored"),
    [
        (["/db/port"], ["/db/port", "/db/port/tls"]),
        (["/db/port/"], ["/db/port/tls"]),
        (["/db/port", "--prefix"], ["/db/port", "/db/port.bak", "/db/port/tls", "/db/portal"]),
        (["/db/port*"], ["/db/port", "/db/port.bak", "/db/port/tls", "/db/portal"]),
        (["/db/x*"], ["/db/x*"]),
    ],
)
def test_a_name_means_that_key_and_those_below_it(ctl, remember, words, restored):
    keys = ("/db/port", "/db/port.bak", "/db/port/tls", "/db/portal", "/db/x*", "/db/xy")
    for key in keys:
        ctl("put", key, "old")
    flags = remember()
    for key in keys:
        ctl("put", key, "new")
    ctl("restore", *words, *flags)
    assert [key for key, value in values(ctl).items() if value == "old"] == restored


def test_a_name_that_only_begins_other_keys_is_an_error(ctl, remember):
    ctl("put", "/job-1", "v")
    assert "--prefix" in ctl("restore", "/job-", *remember(), code=1)


def test_a_key_whose_lease_is_gone_returns_only_on_request(ctl, remember):
    lease = ctl("lease", "grant", "900").split()[1]
    ctl("put", "/app/leased", "v", f"--lease={lease}")
    ctl("put", "/app/plain", "v")
    flags = remember()
    ctl("lease", "revoke", lease)
    ctl("del", "/app/plain")
    assert "--without-lease" in ctl("restore", "/app/", *flags, code=1)
    assert list(values(ctl)) == ["/app/plain"]
    ctl("restore", "/app/", *flags, "--without-lease")
    assert list(values(ctl)) == ["/app/leased", "/app/plain"]


def test_a_key_returns_with_its_living_lease(ctl):
    lease = ctl("lease", "grant", "900").split()[1]
    ctl("put", "/app/key", "v", f"--lease={lease}")
    flags = history_flags(ctl)
    ctl("del", "/app/key")
    ctl("restore", "/app/", *flags)
    assert "[/app/key]" in ctl("lease", "timetolive", "--keys", lease)


def test_a_key_that_got_a_lease_later_loses_it_only_on_request(ctl):
    ctl("put", "/app/key", "old")
    flags = history_flags(ctl)
    lease = ctl("lease", "grant", "900").split()[1]
    ctl("put", "/app/key", "new", f"--lease={lease}")
    assert "--without-lease" in ctl("restore", "/app/", *flags, code=1)
    ctl("restore", "/app/", *flags, "--without-lease")
    ctl("lease", "revoke", lease)
    assert values(ctl) == {"/app/key": "old"}


def test_a_released_lock_stays_released_and_a_held_one_stays_held(ctl, remember):
    released = ctl.hold("/app/lock")
    flags = remember()
    ctl("del", released)
    held = ctl.hold("/app/lock")
    ctl("restore", "/app/", *flags, "--prune", "--without-lease")
    assert list(values(ctl)) == [held]


def test_a_key_that_is_left_different_is_a_failure(ctl, tmp_path):
    ctl("put", "/app/key", "old")
    source = save(ctl, tmp_path)
    ctl("put", "/app/key", "new")
    assert "--overwrite" in ctl("restore", "/app/", "--from", source, code=1)
