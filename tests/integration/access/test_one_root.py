"""With `--root-password-file`, one command changes root's password in both APIs."""

import subprocess
import sys
from base64 import b64encode

import bcrypt
import pytest

from tests.harness.auth_requests import FAST_HASHES, basic, http, succeed
from tests.harness.deadlines import DEADLINE_S
from tests.harness.originals import find_original
from tests.harness.patient_etcdctl import PATIENT_FLAGS
from tests.harness.prelude import PreludeMember
from tests.harness.process import Kind, Member
from tests.harness.releases import RELEASE_1, unpack_release

pytestmark = [pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")]

BOTH = {"v2", "v3"}
#: Runs a statement after the first half of the first change.
AFTER_FIRST_HALF = """
from etcdpy.base.error_texts import RAFT_INTERNAL
from etcdpy.base.errors import EtcdError
from etcdpy.server.access.root.one_root import OneRoot

def disturbed(set_password, done=[]):
    async def set_and_disturb(self, hashed, request):
        await set_password(self, hashed, request)
        if not done:
            done.append(True)
            {statement}
    return set_and_disturb

OneRoot.set_v2_password = disturbed(OneRoot.set_v2_password)
OneRoot.set_v3_password = disturbed(OneRoot.set_v3_password)
"""
CUT_SHORT = "raise EtcdError(RAFT_INTERNAL, b'etcdserver: request timed out')"
OVERTAKE = "await set_password(self, '$2a$04$' + 'a' * 53, request)"


@pytest.fixture
def flags(tmp_path):
    (tmp_path / "password").write_text("old")
    return (*FAST_HASHES, f"--root-password-file={tmp_path / 'password'}")


@pytest.fixture
def member(tmp_path, flags):
    with Member(Kind.ETCDPY, tmp_path, *flags) as member:
        yield member.start()


def log_in(member, login):
    """Return a v3 token, or "" if the login fails."""
    name, _, password = login.partition(":")
    response = http(member, "POST", "/v3/auth/authenticate", {"name": name, "password": password})
    return response.json().get("token", "")


def opened_by(member, password):
    """Return the APIs that accept a password for root."""
    login = f"root:{password}"
    apis = {"v3"} if log_in(member, login) else set()
    if http(member, "GET", "/v2/auth/users", None, basic(login)).status == 200:
        apis.add("v2")
    return apis


def call_v3(member, login, **fields):
    token = login and log_in(member, login)
    return http(member, "POST", "/v3/auth/user/changepw", {"name": "root", **fields}, token).status


def through_v2(member, login, password):
    user = {"user": "root", "password": password}
    return http(member, "PUT", "/v2/auth/users/root", user, login and basic(login)).status


def through_v3(member, login, password):
    return call_v3(member, login, password=password)


def with_a_hash(member, login, password):
    hashed = bcrypt.hashpw(password.encode(), bcrypt.gensalt(4))
    return call_v3(member, login, hashedPassword=b64encode(hashed).decode())


each_way = pytest.mark.parametrize("change", [through_v2, through_v3, with_a_hash])


@each_way
def test_one_request_changes_both_apis(member, change):
    for old, new in (("old", "new"), ("new", "newer")):
        assert opened_by(member, old) == BOTH
        assert change(member, f"root:{old}", new) == 200
        assert (opened_by(member, old), opened_by(member, new)) == (set(), BOTH)


@pytest.mark.slow
def test_a_hash_that_would_take_days_to_check_is_replaced(tmp_path, flags):
    """Any client can store such a hash while there is no authentication."""
    hashed = b64encode(b"$2a$31$" + b"." * 53).decode()
    with Member(Kind.ETCDPY, tmp_path) as member:
        succeed(member.start(), "user", "add", "root:other")
        assert call_v3(member, "", hashedPassword=hashed) == 200
        member.stop()
        member.options += flags
        assert opened_by(member.start(), "old") == BOTH


@pytest.mark.needs("etcdctl")
@pytest.mark.parametrize(
    ("api", "options"),
    [("2", ["--username=root:old"]), ("3", ["--user=root:old", "--interactive=false"])],
)
def test_etcds_own_command_changes_both_apis(member, api, options):
    command = [find_original("etcdctl"), f"--endpoints={member.client_url}", *options]
    command += ["user", "passwd", "root"]
    env = {"ETCDCTL_API": api}
    subprocess.run(command, input=b"new\n", env=env, check=True, timeout=DEADLINE_S)
    assert (opened_by(member, "old"), opened_by(member, "new")) == (set(), BOTH)


def test_a_password_from_stdin_keeps_its_spaces(member):
    command = [sys.executable, "-m", "etcdpy.cli.etcdctl", f"--endpoints={member.client_url}"]
    command += [*PATIENT_FLAGS["3"], "--user=root:old", "user", "passwd", "root"]
    command += ["--interactive=false"]
    line = "a new password \r\n".encode("utf-8-sig")  # as a Windows editor saves it
    subprocess.run(command, input=line, check=True, timeout=DEADLINE_S)
    assert (opened_by(member, "a"), opened_by(member, "a new password ")) == (set(), BOTH)


def test_v2_gets_the_password_while_it_is_not_served(tmp_path, flags):
    with Member(Kind.ETCDPY, tmp_path, *flags, "--enable-v2=false") as member:
        member.launch()  # `start` would wait for the v2 API
        member.wait_for_log("is ready at")
        assert through_v3(member, "root:old", "new") == 200
        member.stop()
        member.options = flags
        assert (opened_by(member.start(), "old"), opened_by(member, "new")) == (set(), BOTH)


@each_way
def test_only_root_causes_either_half(member, change):
    succeed(member, "--user=root:old", "user", "add", "bob:bob")
    succeed(member, "--username=root:old", "user", "add", "bob:bob", api="2")
    for login in ("", "bob:bob", "root:wrong"):
        assert change(member, login, "new") in (400, 401, 403)
    assert opened_by(member, "old") == BOTH


@pytest.mark.slow
@each_way
@pytest.mark.parametrize("open_api", ["2", "3"])
def test_an_api_without_authentication_is_no_way_to_the_other_password(member, change, open_api):
    login = "--username=root:old" if open_api == "2" else "--user=root:old"
    succeed(member, login, "auth", "disable", api=open_api)
    assert change(member, "", "new") in (400, 401, 403)
    assert opened_by(member, "old") >= BOTH - {f"v{open_api}"}


def test_other_changes_stay_in_their_api(member):
    succeed(member, "--user=root:old", "user", "add", "bob:bob")
    root = basic("root:old")
    for password, status in (("bob", 201), ("new", 200)):
        user = {"user": "bob", "password": password}
        assert http(member, "PUT", "/v2/auth/users/bob", user, root).status == status
    assert log_in(member, "bob:bob")
    assert opened_by(member, "old") == BOTH


@pytest.mark.parametrize("fields", [{}, {"hashedPassword": b64encode(b"no hash").decode()}])
def test_a_change_that_would_lock_root_out_of_both_apis_is_refused(member, fields):
    assert call_v3(member, "root:old", **fields) == 400
    assert opened_by(member, "old") == BOTH


@pytest.mark.slow
@each_way
@pytest.mark.parametrize("statement", [CUT_SHORT, OVERTAKE], ids=["cut short", "overtaken"])
def test_half_a_change_fails_and_can_be_repeated(tmp_path, flags, change, statement):
    with PreludeMember(Kind.ETCDPY, tmp_path, *flags) as member:
        member.prelude = AFTER_FIRST_HALF.format(statement=statement)
        assert change(member.start(), "root:old", "new") >= 409
        # An overtaken change has made its second half too.
        login = "root:old" if statement == CUT_SHORT else "root:new"
        assert change(member, login, "new") == 200
        assert (opened_by(member, "old"), opened_by(member, "new")) == (set(), BOTH)


@pytest.mark.slow
@pytest.mark.parametrize(("change", "login"), [(through_v2, "root:old"), (through_v3, "root:v3")])
def test_passwords_that_differ_work_until_the_next_change(tmp_path, flags, change, login):
    with Member(Kind.ETCDPY, tmp_path, *flags) as member:
        current = member.sources
        member.sources = unpack_release(RELEASE_1)
        assert through_v3(member.start(), "root:old", "v3") == 200
        member.stop()
        member.sources = current
        member.start().wait_for_log("`etcdctl user passwd root` sets one password for both APIs")
        assert (opened_by(member, "old"), opened_by(member, "v3")) == ({"v2"}, {"v3"})
        assert change(member, login, "new") == 200
        assert opened_by(member, "new") == BOTH
