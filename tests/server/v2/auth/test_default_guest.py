"""The role `guest` starts empty, and one that got all keys by default is emptied at the upgrade."""

import re
import shlex

import pytest

from tests.cli.importing.running import run_import
from tests.harness.auth_requests import basic, etcdctl, http, succeed
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until
from tests.harness.releases import RELEASE_1, unpack_release

ROOT = basic("root:pw")
GUEST = "/v2/auth/roles/guest"
EMPTY = {"read": [], "write": []}
OPEN = {"read": ["/*"], "write": ["/*"]}
EMPTYING = "emptying v2's role guest"

# etcdctl leaves its connection for the end of the process to close.
pytestmark = pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")


@pytest.fixture
def member(tmp_path):
    with Member(Kind.ETCDPY, tmp_path) as member:
        yield member


def enable(member):
    root = {"user": "root", "password": "pw"}
    assert http(member, "PUT", "/v2/auth/users/root", root).status == 201
    assert http(member, "PUT", "/v2/auth/enable").status == 200


def start_release_1(member):
    """Start release 1.0.0 with its default guest. The next start is an upgrade."""
    current = member.sources
    member.sources = unpack_release(RELEASE_1)
    member.start()
    member.sources = current
    enable(member)
    assert is_open(member)


def restart(member):
    member.stop()
    member.start()


def change_guest(member, change, **permissions):
    return http(member, "PUT", GUEST, {"role": "guest", change: {"kv": permissions}}, ROOT).status


def permissions_of_guest(member):
    return http(member, "GET", GUEST, authorization=ROOT).json()["permissions"]["kv"]


def is_open(member):
    return http(member, "GET", "/v2/keys/").status == 200


def wait_until_emptied(member):
    wait_until(lambda: permissions_of_guest(member) == EMPTY, DEADLINE_S, "guest is emptied")


def test_a_new_guest_has_empty_lists(member):
    enable(member.start())
    assert permissions_of_guest(member) == EMPTY
    assert not is_open(member)


def test_only_the_revocation_of_all_keys_may_change_nothing(member):
    enable(member.start())
    succeed(member, "--username=root:pw", "role", "revoke", "guest", "--path=/*", "--rw", api="2")
    assert change_guest(member, "revoke", write=["*"]) == 200
    assert change_guest(member, "revoke", read=["/typo"]) == 400
    assert change_guest(member, "grant", read=["*"]) == 200
    assert change_guest(member, "revoke", read=["/*"]) == 400  # all keys are still readable


def test_the_upgrade_empties_a_default_guest_and_the_logged_command_undoes_that(member):
    start_release_1(member)
    restart(member)
    assert not is_open(member)
    wait_until_emptied(member)
    logged = re.search(r"run: ETCDCTL_API=2 etcdctl (.*)", member.wait_for_log(EMPTYING))
    succeed(member, *shlex.split(logged[1].replace(" root ", " root:pw ")), api="2")
    restart(member)
    assert is_open(member)
    assert permissions_of_guest(member) == OPEN


def test_the_upgrade_keeps_an_edited_guest(member):
    start_release_1(member)
    assert change_guest(member, "revoke", write=["/*"]) == 200
    assert change_guest(member, "grant", write=["/*"]) == 200
    restart(member)
    assert is_open(member)
    assert EMPTYING not in member.log_text()


@pytest.mark.slow
@pytest.mark.parametrize("is_edited", [False, True])
@pytest.mark.parametrize("way", ["restore", pytest.param("import", marks=pytest.mark.live)])
def test_a_restore_or_an_import_empties_only_a_default_guest(member, tmp_path, way, is_edited):
    with Member(Kind.ETCD if way == "import" else Kind.ETCDPY, tmp_path / "old") as old:
        if way == "import":
            enable(old.start())
        else:
            start_release_1(old)
        if is_edited:
            assert change_guest(old, "revoke", write=["/*"]) == 200
            assert change_guest(old, "grant", write=["/*"]) == 200
        flags = (
            f"--name={member.name}",
            f"--initial-cluster={member.initial_cluster}",
            f"--initial-advertise-peer-urls={member.peer_url}",
        )
        if way == "import":
            old.stop()
            assert run_import(old.data_dir, member.data_dir, *flags).code == 0
        else:
            backup = str(tmp_path / "backup.db")
            succeed(old, "snapshot", "save", backup, "--v2-user=root:pw")
            restoring = ("snapshot", "restore", backup, f"--data-dir={member.data_dir}", *flags)
            assert etcdctl(old, *restoring)[0] == 0
    assert is_open(member.start()) == is_edited
    if not is_edited:
        wait_until_emptied(member)


def test_a_guest_that_is_created_with_all_keys_keeps_them(member):
    assert change_guest(member.start(), "permissions", **OPEN) == 201
    enable(member)
    restart(member)
    assert is_open(member)
    assert permissions_of_guest(member) == OPEN
