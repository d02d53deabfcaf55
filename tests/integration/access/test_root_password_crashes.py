"""With `--root-password-file`, no anonymous request reaches a key, wherever a start is cut short.

Each test begins with open data that has keys in both APIs, and a v2 `guest` with full access.
"""

import shutil
import signal
from itertools import count

import pytest

import etcdpy
from tests.harness.auth_requests import FAST_HASHES, basic, http, succeed
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import HealingCluster, restore, wipe
from tests.harness.prelude import PreludeMember
from tests.harness.process import Kind, Member, wait_until
from tests.integration.anonymous_client import SENT_FILE, AnonymousClient
from tests.integration.permissions import KEY, LEASE

PASSWORD = "hunter2"
VALUE = "confidential"
READY = "ready to serve client requests"
#: The member begins once the anonymous requests wait, and is killed after so many proposals.
KILL_AFTER = """
import asyncio, itertools, os, signal
from etcdpy.server.access.root.enabling import AuthEnabler

async def protect(self, protect=AuthEnabler.protect):
    while not os.path.exists({sent!r}):
        await asyncio.sleep(0.01)
    await protect(self)

def counted(propose, numbers=itertools.count(1)):
    async def propose_and_die(self, command):
        await propose(self, command)
        await asyncio.sleep(0.1)  # in which a member that serves too early responds
        if next(numbers) == {count}:
            os.kill(os.getpid(), signal.SIGKILL)
    return propose_and_die

AuthEnabler.protect = protect
AuthEnabler._propose_v3 = counted(AuthEnabler._propose_v3)
AuthEnabler._propose_v2 = counted(AuthEnabler._propose_v2)
"""

# etcdctl leaves its connection for the end of the process to close.
pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]


@pytest.fixture
def flags(tmp_path):
    """The flags that all members have. Without a token, any process may ask to join."""
    (tmp_path / "token").write_text("a join token for this test")
    (tmp_path / "password").write_text(PASSWORD)
    return (*FAST_HASHES, "--auto-repair", f"--join-token-file={tmp_path / 'token'}")


def protecting(tmp_path, anonymous):
    return (f"--root-password-file={tmp_path / 'password'}", *anonymous.flags)


def write_open_data(member):
    with etcdpy.Client(member.client_url) as client:
        client.put("y", VALUE)
    assert http(member, "POST", "/v3/lease/grant", {"ID": LEASE, "TTL": 600}).status == 200
    succeed(member, "put", KEY, VALUE, f"--lease={LEASE:x}")
    for name in ("root", "ann"):
        succeed(member, "user", "add", f"{name}:old")
        succeed(member, "user", "add", f"{name}:old", api="2")
    succeed(member, "role", "add", "guest", api="2")
    succeed(member, "role", "grant", "guest", "--path=/*", "--readwrite", api="2")
    succeed(member, "set", "/a", VALUE, api="2")


def check_protected(member, anonymous):
    """No anonymous request was accepted, and root's password opens the unchanged keys."""
    member.wait_for_log(READY, deadline_s=2 * DEADLINE_S)
    anonymous.check()
    keys = http(member, "GET", "/v2/keys/?quorum=true", None, basic(f"root:{PASSWORD}")).json()
    assert [(one["key"], one["value"]) for one in keys["node"]["nodes"]] == [("/a", VALUE)]
    listing = succeed(member, f"--user=root:{PASSWORD}", "get", "--from-key", "y")
    assert listing.split() == ["y", VALUE, KEY, VALUE]
    assert "does not hold the password" not in member.log_text()


@pytest.mark.heavy
def test_a_member_that_is_killed_after_each_step_serves_no_anonymous_request(tmp_path, flags):
    with Member(Kind.ETCDPY, tmp_path / "member", *flags) as member:
        write_open_data(member.start())
        member.stop()
        shutil.copytree(member.data_dir, tmp_path / "open")
        doomed = PreludeMember(Kind.ETCDPY, member.directory)
        doomed.client_port = member.client_port
        doomed.peer_port = member.peer_port
        with AnonymousClient(member, VALUE.encode()) as anonymous, doomed:
            member.options = doomed.options = (*flags, *protecting(tmp_path, anonymous))
            for number in count(1):
                wipe(member)
                shutil.copytree(tmp_path / "open", member.data_dir)
                doomed.prelude = KILL_AFTER.format(sent=SENT_FILE, count=number)
                doomed.launch()
                has_ended = lambda: doomed.has_died or READY in doomed.log_text()  # noqa: E731
                wait_until(has_ended, 2 * DEADLINE_S, f"step {number}")
                if doomed.is_running:  # there are fewer steps
                    break
                assert doomed.wait_exit() == -signal.SIGKILL, doomed.log_tail()
                member.launch()
                check_protected(member, anonymous)
                for api in ("v2", "v3"):  # the log of both starts
                    assert f"the {api} API already had 1 other users" in doomed.log_text(), number
            check_protected(doomed, anonymous)
    assert number > 6  # each API takes at least three steps


def test_a_restored_open_snapshot_serves_no_anonymous_request(tmp_path, flags):
    with Member(Kind.ETCDPY, tmp_path / "member", *flags) as member:
        write_open_data(member.start())
        succeed(member, "snapshot", "save", tmp_path / "open.db")
        member.stop()
        with AnonymousClient(member, VALUE.encode()) as anonymous:
            member.options += protecting(tmp_path, anonymous)
            member.launch()
            check_protected(member, anonymous)
            restore(member, tmp_path / "open.db")
            member.launch()
            check_protected(member, anonymous)
            assert member.log_text().count("API now has authentication") == 2


def test_a_member_that_repairs_itself_serves_no_anonymous_request(tmp_path, flags):
    """The first one gets open data from its peers, and the second one protected data."""
    with HealingCluster(tmp_path, 3, *flags, size=3) as cluster:
        write_open_data(cluster.start().members[0])
        for member, enabled_count in zip(cluster.members[1:], (2, 0), strict=True):
            wipe(member)
            with AnonymousClient(member, VALUE.encode()) as anonymous:
                member.options += protecting(tmp_path, anonymous)
                member.launch()
                check_protected(member, anonymous)
                is_voter = lambda m=member: m.request("GET", "/readyz").status == 200  # noqa: E731
                wait_until(is_voter, 2 * DEADLINE_S, f"{member.name} votes")
                anonymous.check()
            assert member.log_text().count("API now has authentication") == enabled_count
            assert cluster.listed()[member.name]["id"] != member.id
