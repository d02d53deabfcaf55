"""An open `guest` and a snapshot without the v2 keys are reported."""

import pytest

from tests.cli.verify.checking import verify
from tests.harness.auth_requests import FAST_HASHES, etcdctl, http, succeed
from tests.harness.process import Kind, Member

pytestmark = [
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]

CLOSE = "ETCDCTL_API=2 etcdctl --username root role revoke guest --path '/*' --readwrite"
ROOT = "--username=root:pw"


@pytest.fixture
def member(tmp_path):
    with Member(Kind.ETCDPY, tmp_path, *FAST_HASHES) as one:
        succeed(one.start(), "user", "add", "root:pw", api="2")
        yield one


def test_an_open_guest_is_named_until_it_is_narrow(member):
    succeed(member, "user", "add", "root:pw")
    code, out, err = etcdctl(member, "auth", "enable", api="2")
    assert (code, out) == (0, "Authentication Enabled\n")
    assert CLOSE in err
    assert "--root-password-file" in err
    member.wait_for_log(CLOSE)
    for command in ("auth enable", "auth status", "cluster status"):
        code, _, err = etcdctl(member, "--user=root:pw", *command.split())
        assert (code, CLOSE in err) == (0, True)
    succeed(member, ROOT, "role", "grant", "guest", "--path=/public/*", "--rw", api="2")
    succeed(member, ROOT, "role", "revoke", "guest", "--path=/*", "--readwrite", api="2")
    assert http(member, "PUT", "/v2/keys/a?value=1").status == 401
    assert etcdctl(member, "--user=root:pw", "auth", "status")[::2] == (0, "")
    succeed(member, ROOT, "auth", "disable", api="2")
    assert etcdctl(member, ROOT, "auth", "enable", api="2")[::2] == (0, "")
    assert member.log_text().count(CLOSE) == 1


def test_v3_says_that_the_permissions_of_user_add_belong_to_v2(member):
    code, _, err = etcdctl(member, "user", "add", "app:pw", "--read", "/config")
    assert (code, "--read belongs to the v2 API (ETCDCTL_API=2)" in err) == (1, True)


def test_save_and_verify_fail_only_if_stored_v2_keys_are_omitted(member, tmp_path):
    path = tmp_path / "backup.db"
    allow = "--allow-missing-v2"
    succeed(member, "auth", "enable", api="2")
    succeed(member, "snapshot", "save", path)
    assert verify(path, "--quiet") == (0, "", "")
    path.unlink()
    succeed(member, "set", "/a", "1", api="2")
    code, out, err = etcdctl(member, "snapshot", "save", path)
    assert (code, out, allow in err) == (1, f"Snapshot saved at {path}\n", True)
    code, out, err = verify(path, "--quiet")
    assert (code, out, allow in err) == (1, "", True)
    assert verify(path).out.endswith("result: incomplete\n")
    succeed(member, "snapshot", "save", path, allow)
    assert verify(path, "--quiet", allow) == (0, "", "")
    succeed(member, "--user=root:pw", "snapshot", "save", path)
    assert verify(path, "--quiet") == (0, "", "")
