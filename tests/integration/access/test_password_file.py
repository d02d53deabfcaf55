"""An edit of `--root-password-file` takes effect at a restart, and a stale file changes nothing."""

import shutil

import pytest

from tests.harness.auth_requests import FAST_HASHES, basic, etcdctl, http, succeed
from tests.harness.cluster import Cluster
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import restore, wipe
from tests.harness.prelude import PreludeMember
from tests.harness.process import ROOT, Kind, Member, wait_until
from tests.harness.releases import PREVIOUS, unpack_release

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]

PASSWORDS = ("first", "second", "third")
DIFFERS = "does not hold the password of root"
#: Runs a statement once, between the two halves of an edit.
BETWEEN_HALVES = """
import os
from etcdpy.base.error_texts import RAFT_INTERNAL
from etcdpy.base.errors import EtcdError
from etcdpy.server.access.root.password_file import PasswordFile

async def disturbed(self, expected, copy=PasswordFile._copy_to_v3):
    PasswordFile._copy_to_v3 = copy
    {statement}

PasswordFile._copy_to_v3 = disturbed
"""


def write(member, password):
    """Give a member a file of its own. Like Kubernetes, replace a link instead of the content."""
    member.directory.mkdir(parents=True, exist_ok=True)
    (member.directory / password).write_text(password)
    link = member.directory / "next"
    link.symlink_to(password)
    flag = f"--root-password-file={link.replace(member.directory / 'password')}"
    if flag not in member.options:
        member.options += (flag,)


def restart(member, password):
    member.stop()
    write(member, password)
    member.start()


def check_only(password, *members):
    """One password opens both APIs of each member, and no other opens either."""
    for member in members:
        for tried in sorted(PASSWORDS, key=lambda other: other != password):
            v3 = http(member, "POST", "/v3/auth/authenticate", {"name": "root", "password": tried})
            v2 = http(member, "GET", "/v2/keys/", None, basic(f"root:{tried}"))
            expected = (200, 200) if tried == password else (400, 401)
            assert (v3.status, v2.status) == expected, (member.name, tried)


def change(member, old, new):
    user = {"user": "root", "password": new}
    assert http(member, "PUT", "/v2/auth/users/root", user, basic(f"root:{old}")).status == 200


def expect(member, password, text):
    """Wait until the check prints a text. It fails unless that is OK."""

    def is_shown():
        check = ("cluster", "status", "--check", "--accept=disk")
        code, out, _ = etcdctl(member, f"--user=root:{password}", *check)
        print(out)
        return text in out and (code == 0) == (text == "OK")

    wait_until(is_shown, DEADLINE_S, text)


@pytest.fixture
def member(tmp_path):
    with PreludeMember(Kind.ETCDPY, tmp_path, *FAST_HASHES) as member:
        member.prelude = (
            "import etcdpy.server.access.root.password_file as file; file.INTERVAL_S = 0.1"
        )
        write(member, "first")
        yield member


@pytest.fixture
def cluster(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 3, *FAST_HASHES) as cluster:
        for member in cluster.members:
            write(member, "first")
        yield cluster


def test_an_edit_fails_the_check_until_a_restart_applies_it(member):
    expect(member.start(), "first", "OK")
    write(member, "second")
    expect(member, "first", "has been edited, but root still has the old password")
    check_only("first", member)
    for password in ("second", "third"):
        restart(member, password)
        check_only(password, member)
    expect(member, "third", "OK")


def test_a_changed_password_fails_the_check_until_the_file_has_it(member):
    change(member.start(), "first", "second")
    expect(member, "second", DIFFERS)
    for stale in ("first", "third"):
        restart(member, stale)
        check_only("second", member)
    write(member, "second")
    expect(member, "second", "OK")


def test_a_former_password_does_not_return_even_if_no_file_has_held_it(member):
    change(member.start(), "first", "second")
    restart(member, "first")  # the member has now seen that password
    change(member, "second", "third")
    restart(member, "third")
    for former in ("first", "second"):
        restart(member, former)
        check_only("third", member)
        expect(member, "third", DIFFERS)
    expect(member, "third", "one that root has never had")
    restart(member, "fourth")
    expect(member, "fourth", "OK")


@pytest.mark.parametrize("statement", ["os._exit(1)", "raise EtcdError(RAFT_INTERNAL, b'timeout')"])
def test_an_edit_that_is_cut_short_is_completed(member, statement):
    member.start().stop()
    write(member, "second")
    member.prelude = BETWEEN_HALVES.format(statement=statement)
    if "exit" in statement:
        member.launch()
        assert member.wait_exit() == 1
        member.prelude = ""
    check_only("second", member.start())


def test_an_edit_reaches_an_api_whose_sibling_had_no_authentication(member):
    succeed(member.start(), "--user=root:first", "auth", "disable")
    restart(member, "second")
    check_only("second", member)


@pytest.mark.slow
@pytest.mark.parametrize(("api", "flag"), [("2", "--username"), ("3", "--user")])
def test_a_stale_file_does_not_reach_an_api_that_had_no_authentication(member, api, flag):
    change(member.start(), "first", "second")
    succeed(member, f"{flag}=root:second", "auth", "disable", api=api)
    restart(member, "first")
    check_only("second", member)


def test_the_variable_counts_as_a_file(tmp_path):
    with Member(Kind.ETCDPY, tmp_path, *FAST_HASHES) as member:
        plain = member.environment()
        for given, expected in (("first", "first"), ("second", "second"), ("first", "second")):
            member.environment = lambda given=given: plain | {"ETCD_ROOT_PASSWORD": given}
            check_only(expected, member.start())
            if given != expected:
                expect(member, expected, f"ETCD_ROOT_PASSWORD of {member.name} {DIFFERS}")
            member.stop()


def test_of_different_edits_in_a_rolling_restart_the_first_one_counts(cluster):
    first, second, third = cluster.start().members
    for member, password in ((first, "second"), (second, "third"), (third, "first")):
        restart(member, password)
        check_only("second", *cluster.members)
    for member in (second, third):
        expect(first, "second", f"{member.name} {DIFFERS}")
        write(member, "second")
    expect(first, "second", "OK")


def test_members_that_start_together_with_different_edits_agree_on_one(cluster):
    cluster.start()
    for member, password in zip(cluster.members, ("second", "third", "second"), strict=True):
        member.kill()
        write(member, password)
    cluster.restart(cluster.members)
    login = basic("root:second")
    is_second = http(cluster.members[0], "GET", "/v2/keys/", None, login).status == 200
    check_only("second" if is_second else "third", *cluster.members)


def test_an_edit_reaches_the_previous_release_and_survives_a_rollback(cluster):
    upgraded, *others = cluster.members
    for member in others:
        member.sources = unpack_release(PREVIOUS)
    cluster.start()
    restart(upgraded, "second")
    check_only("second", *cluster.members)
    others[0].sources = ROOT
    restart(others[0], "first")
    check_only("second", *cluster.members)

    upgraded.sources = unpack_release(PREVIOUS)
    restart(upgraded, "second")
    change(upgraded, "second", "third")
    upgraded.sources = ROOT
    restart(upgraded, "second")
    check_only("third", *cluster.members)


def test_an_upgrade_does_not_apply_a_file_that_may_be_stale(tmp_path):
    with Member(Kind.ETCDPY, tmp_path, *FAST_HASHES) as member:
        write(member, "first")
        member.sources = unpack_release(PREVIOUS)
        change(member.start(), "first", "second")
        member.sources = ROOT
        restart(member, "first")
        check_only("second", member)
        expect(member, "second", DIFFERS)


def test_a_restored_snapshot_has_its_own_password_and_remembers_former_ones(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 1, *FAST_HASHES) as cluster:
        (member,) = cluster.members
        write(member, "first")
        cluster.start()
        restart(member, "second")
        succeed(member, "--user=root:second", "snapshot", "save", tmp_path / "snapshot")
        restart(member, "third")
        restore(member, tmp_path / "snapshot")
        check_only("second", member.start())
        expect(member, "second", DIFFERS)
        for password, expected in (("second", "second"), ("first", "second"), ("third", "third")):
            restart(member, password)
            check_only(expected, member)


def test_an_old_copy_of_the_data_directory_gets_the_newer_password(member, tmp_path):
    member.start().stop()
    shutil.copytree(member.data_dir, tmp_path / "copy")
    write(member, "second")
    wipe(member.start())
    shutil.copytree(tmp_path / "copy", member.data_dir)
    check_only("second", member.start())
