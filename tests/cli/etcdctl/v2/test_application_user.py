"""`user add --read --readwrite` creates a user who can use exactly those directories."""

import pytest

from tests.harness.auth_requests import FAST_HASHES, basic, etcdctl, http
from tests.harness.process import Kind, Member


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    directory = tmp_path_factory.mktemp("member")
    (directory / "secret").write_text("pw")
    flag = f"--root-password-file={directory / 'secret'}"
    with Member(Kind.ETCDPY, directory, flag, *FAST_HASHES) as one:
        one.launch()
        one.wait_for_log("ready to serve client requests")
        for name in ("config", "config-old", "services", "more"):
            assert as_root(one, f"set /{name}/a 1")[0] == 0
        yield one


def as_root(member, line):
    return etcdctl(
        member, "--timeout=60s", "--total-timeout=60s", "-u=root:pw", *line.split(), api="2"
    )


def status(member, login, method, path):
    return http(member, method, f"/v2/{path}", authorization=basic(login)).status


def test_the_user_reads_lists_and_watches_exactly_its_directories(member):
    line = "user add app:secret --read /config --readwrite /services/ --read more"
    for _ in range(2):
        assert as_root(member, line) == (0, "User app created\n", "")
    for name, expected in {"config": 200, "services": 200, "more": 200, "config-old": 401}.items():
        paths = [f"keys/{name}/a", f"raw/{name}/a", f"raw/{name}/"]
        for directory in (name, f"{name}/"):
            paths += [f"keys/{directory}", f"keys/{directory}?recursive=true"]
            paths += [f"keys/{directory}?recursive=true&wait=true&waitIndex=1"]
        for path in paths:
            assert status(member, "app:secret", "GET", path) == expected, path
    listing = http(member, "GET", "/v2/raw/config", authorization=basic("app:secret"))
    assert b"add a final slash" in listing.body  # as for root
    assert status(member, "app:secret", "GET", "keys/?recursive=true") == 401
    for name, expected in {"services": 201, "config": 401, "services-old": 401}.items():
        assert status(member, "app:secret", "PUT", f"keys/{name}/new?value=1") == expected


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ("bad:pw --read /config*", "without a wildcard"),
        ("bad:pw --read /config/..", "without a wildcard"),
        ("bad:pw --read=", "--read is empty"),
        ("bad: --read /config", "empty password"),
        ("guest:pw --read /config", "built-in role"),
        ("root:other --read /config", "built-in role"),
    ],
)
def test_bad_input_changes_nothing(member, words, error):
    before = [as_root(member, f"{kind} list") for kind in ("user", "role")]
    code, out, err = as_root(member, f"user add {words}")
    is_empty_flag = words.endswith("=")  # every command rejects that, with one exit code
    assert (code, out, error in err) == (128 if is_empty_flag else 1, "", True)
    assert [as_root(member, f"{kind} list") for kind in ("user", "role")] == before


def test_other_permissions_are_neither_adopted_nor_replaced(member):
    for line in ("role add wide", "role grant wide --path /* --rw", "user add old:pw"):
        assert as_root(member, line)[0] == 0
    assert as_root(member, "user grant old --roles wide")[0] == 0
    assert "other permissions" in as_root(member, "user add wide:pw --read /config")[2]
    assert "other roles: wide" in as_root(member, "user add old:new --read /config")[2]
    assert as_root(member, "user get wide")[0] == as_root(member, "role get old")[0] == 1
    assert status(member, "old:pw", "GET", "keys/more") == 200


def test_an_existing_user_gets_the_role_and_a_removed_role_is_created_again(member):
    for line in ("user add bob:1", "user add bob:2 --read /config", "role remove bob"):
        assert as_root(member, line)[0] == 0
    assert as_root(member, "user add bob:3 --read /more")[0] == 0
    assert [status(member, "bob:3", "GET", f"keys/{key}") for key in ("config", "more")] == [
        401,
        200,
    ]
