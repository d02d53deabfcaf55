"""The v2 store of a running source: what the API cannot return is never dropped silently."""

import json
from base64 import b64encode
from pathlib import Path

import pytest

from etcdpy import Client
from etcdpy.cli.common.v2_client import parse_json
from etcdpy.cli.importing.errors import SourceError
from etcdpy.cli.importing.follow.access import Access
from etcdpy.cli.importing.follow.errors import StillWritingError
from etcdpy.cli.importing.follow.v2_copy import V2Copy, V2Options
from etcdpy.cli.importing.follow.v2_listing import add_listing, build_tree
from etcdpy.pb.messages.api_status import ApiStatusResponse
from etcdpy.tree.node import new_directory
from tests.cli.importing.follow.conftest import ETCDPY
from tests.cli.importing.follow.running import (
    CAUGHT_UP,
    DEADLINE_S,
    NO_QUIET,
    Import,
    assert_does_not_start,
    run_import,
    v2_listing,
)
from tests.harness.cluster import UNANSWERED
from tests.harness.process import Kind, Member, wait_until

_ROOT = {"Authorization": f"Basic {b64encode(b'root:secret').decode()}"}
WITHOUT_HIDDEN = "--without-other-hidden-keys"
_NODE = b'{"nodes":[{"key":"/a","value":"%b","createdIndex":4,"modifiedIndex":5}]}'


def _is_listening(member: Member) -> bool:
    try:
        return bool(member.request("GET", "/version").json()["etcdcluster"] != "not_decided")
    except UNANSWERED:
        return False


def enable_v2_auth(member: Member) -> None:
    nothing: dict[str, list[str]] = {"read": [], "write": []}
    with member.connect() as connection:
        for path, body in (
            ("users/root", {"user": "root", "password": "secret"}),
            ("roles/guest", {"role": "guest", "permissions": {"kv": nothing}}),
            ("enable", None),
        ):
            assert connection.request("PUT", f"/v2/auth/{path}", json.dumps(body)).status < 300


@pytest.mark.parametrize(
    ("sent", "value"), [(rb"\\ufffd", rb"\ufffd"), ("\ufffd".encode(),) * 2, (rb"\u003c", b"<")]
)
def test_a_value_that_only_resembles_a_lost_byte_is_copied(sent: bytes, value: bytes) -> None:
    root = new_directory(0)
    add_listing(root, parse_json(_NODE % sent))
    node = build_tree(root, 7).find_node(b"/1/a")
    assert node is not None
    assert (node.value, node.created_index, node.modified_index) == (value, 4, 5)


@pytest.mark.parametrize("sent", [rb"\ufffd", rb"a\\\ufffd"])
def test_a_value_with_a_lost_byte_is_rejected(sent: bytes) -> None:
    with pytest.raises(SourceError, match='v2 key "/a" is not UTF-8'):
        add_listing(new_directory(0), parse_json(_NODE % sent))


@pytest.mark.soak
def test_a_binary_value_of_etcd_is_rejected_early(source: Member, target: Member) -> None:
    assert source.request("PUT", "/v2/keys/binary?value=%FF").status == 201
    output = run_import([source.client_url], target, "--follow", code=1)
    assert 'v2 key "/binary" is not UTF-8' in output
    assert "v2: will copy nothing" in run_import([source.client_url], target, "--without-v2")


@pytest.mark.soak
def test_v2_auth_of_etcd_is_dropped_only_on_request(source: Member, target: Member) -> None:
    source.request("PUT", "/v2/keys/a", {"value": "1"})
    expected = v2_listing(source)
    urls = [source.client_url]
    enable_v2_auth(source)
    assert "import its data directory" in run_import(urls, target, "--follow", code=1)
    assert_does_not_start(target)
    assert "pass --v2-user" in run_import(urls, target, "--without-v2-users", code=1)
    output = run_import(urls, target, "--without-v2-users", "--v2-user=root:secret")
    assert "Compared 0 keys" not in output
    assert "Copied 1 v2 key or directory, and checked that no client" in output
    assert "v2 authentication will be DISABLED" in output
    assert v2_listing(target.start()) == expected


@pytest.mark.soak
def test_v2_auth_that_is_enabled_while_following_ends_the_import(
    source: Member, target: Member
) -> None:
    flags = ["--follow", NO_QUIET, "--v2-user=root:secret"]
    with Import([source.client_url], target, *flags) as running:
        running.wait_for(CAUGHT_UP)
        enable_v2_auth(source)
        running.request_switch()
        assert "v2 authentication is enabled on the source" in running.wait_exit(1)


@pytest.mark.soak
@pytest.mark.parametrize("source_kind", [ETCDPY], indirect=True)
def test_an_etcdpy_source_provides_hidden_keys_binary_values_and_users(
    source: Member, target: Member
) -> None:
    source.request("PUT", "/v2/keys/_hidden?value=%FF")
    enable_v2_auth(source)
    assert "v2 authentication is enabled" in run_import([source.client_url], target, code=1)
    run_import([source.client_url], target, "--user=root:secret")
    target.launch()
    target.wait_for_log("ready to serve client requests")
    assert target.request("GET", "/v2/keys/_hidden").status == 401
    with target.connect() as connection:
        swap = connection.request("PUT", "/v2/keys/_hidden?prevValue=%FF&value=1", None, _ROOT)
    assert swap.status == 200


@pytest.mark.parametrize("source_kind", [Kind.ETCDPY], indirect=True)
def test_a_binary_value_does_not_end_an_import_that_a_refresh_postpones(source: Member) -> None:
    source.request("PUT", "/v2/keys/binary?value=%FF&ttl=9000")
    status = ApiStatusResponse(has_v2_keys=True)
    copy = V2Copy(Access(endpoints=(source.client_url,)), V2Options(), status)
    copy.prepare()
    source.request("PUT", "/v2/keys/binary?refresh=true&ttl=9000")
    with pytest.raises(StillWritingError, match="was changed at index"):
        copy.check_unchanged()


@pytest.mark.parametrize("source_kind", [Kind.ETCDPY], indirect=True)
def test_the_login_for_v3_reads_the_v2_store_that_it_protects(source: Member) -> None:
    source.request("PUT", "/v2/keys/a?value=1")
    with Client(source.client_url) as client:
        client.auth.add_user("root", "secret")
        client.auth.grant_role("root", "root")
        client.auth.enable()
    access = Access(endpoints=(source.client_url,), v2_login=(b"root", b"secret"))
    copy = V2Copy(access, V2Options(), ApiStatusResponse(has_v2_keys=True))
    copy.prepare()
    copy.read()
    assert copy.tree().find_node(b"/1/a").value == b"1"


@pytest.mark.soak
def test_a_source_without_the_v2_api_is_imported(
    source_kind: Kind, target: Member, tmp_path: Path
) -> None:
    with Member(source_kind, tmp_path / "source", "--enable-v2=false") as source:
        source.launch()
        wait_until(lambda: _is_listening(source), DEADLINE_S, "the source listens")
        with Client(source.client_url) as old:
            old.put("/a", "1")
        output = run_import([source.client_url], target)
    assert "v2: will copy nothing (the source does not serve it)" in output
    assert "1 key at revision 2" in output


@pytest.mark.slow
def test_the_hidden_paths_of_well_known_programs_are_copied(source: Member, target: Member) -> None:
    source.request("POST", "/v2/keys/_locks/job", {"value": "holder", "ttl": "9000"})
    source.request("POST", "/v2/keys/vault/core/_lock", {"value": "active"})
    for path in ("_coreos.com/fleet/lease/engine-leader", "_etcd/registry/token/1"):
        source.request("PUT", f"/v2/keys/{path}", {"value": "1"})
    output = run_import([source.client_url], target)
    target.start()
    for path in ("/_locks", "/_coreos.com", "/_etcd", "/vault/core/_lock"):
        assert v2_listing(target, path) == v2_listing(source, path)
    summary = output[output.index("Copied ") :]
    assert 'Hidden v2 paths copied: "/_coreos.com", "/_etcd", "/_locks", "/vault/core' in summary


@pytest.mark.slow
@pytest.mark.parametrize("obstacle", ["permission", "binary value"])
def test_a_well_known_path_that_cannot_be_read_is_left_out_only_on_request(
    source: Member, target: Member, obstacle: str
) -> None:
    source.request("PUT", "/v2/keys/vault", {"value": "a file, so nothing is below it"})
    source.request("PUT", "/v2/keys/_locks/a?value=" + ("1" if obstacle == "permission" else "%FF"))
    expected = v2_listing(source)
    flags = []
    if obstacle == "permission":
        readable = {"read": ["/", "/_etcdpy*", "/vault*"], "write": []}
        with source.connect() as connection:
            for path, body in (
                ("users/root", {"user": "root", "password": "secret"}),
                ("roles/guest", {"role": "guest", "permissions": {"kv": readable}}),
                ("enable", None),
            ):
                assert connection.request("PUT", f"/v2/auth/{path}", json.dumps(body)).status < 300
        flags = ["--without-v2-users"]
    urls = [source.client_url]
    assert "/_locks" in run_import(urls, target, *flags, "--v2-hidden-path=/_locks", code=1)
    assert '"/_locks"' in run_import(urls, target, *flags, code=1).splitlines()[-1]
    output = run_import(urls, target, *flags, WITHOUT_HIDDEN)
    assert 'Warning: "/_locks" is not copied' in output
    assert '"/vault' not in output
    assert v2_listing(target.start()) == expected
    assert target.request("GET", "/v2/keys/_locks").status == 404


@pytest.mark.slow
def test_hidden_keys_stop_the_import_until_they_are_named(source: Member, target: Member) -> None:
    for path in ("app/_state", "_emptied/a", "_part/named", "_part/other", "_etcd/_config"):
        source.request("PUT", f"/v2/keys/{path}", {"value": "1"})
    source.request("DELETE", "/v2/keys/_emptied/a")
    urls = [source.client_url]
    output = run_import(urls, target, "--v2-hidden-path=/_part/named", code=1)
    missing = ["/_emptied", "/_etcd/_config", "/_part/other", "/app/_state"]
    assert ", ".join(f'"{path}"' for path in missing) in output
    assert "import its data directory" in output
    assert WITHOUT_HIDDEN in output
    assert "will copy" not in output[output.index("v3: will copy") :].partition("\n")[2]
    assert_does_not_start(target)
    paths = [*missing, "/_part/named"]
    run_import(urls, target, *(f"--v2-hidden-path={path}" for path in paths))
    target.start()
    for path in paths:
        assert v2_listing(target, path) == v2_listing(source, path)


@pytest.mark.slow
def test_hidden_keys_that_are_gone_do_not_stop_the_import(source: Member, target: Member) -> None:
    for path in ("app/_state", "app/a_b", "_dir/_a/b"):
        source.request("PUT", f"/v2/keys/{path}", {"value": "1"})
    source.request("DELETE", "/v2/keys/app/_state")
    source.request("DELETE", "/v2/keys/_dir?recursive=true")
    source.request("PUT", "/v2/keys/ttl", {"value": "1", "ttl": "900"})
    source.request("PUT", "/v2/keys/ttl", {"refresh": "true", "ttl": "900"})  # no watch reports it
    assert "Warning" not in run_import([source.client_url], target)
    assert v2_listing(target.start()) == v2_listing(source)


@pytest.mark.slow
def test_a_hidden_key_older_than_the_history_is_left_out_only_on_request(
    source: Member, target: Member
) -> None:
    source.request("PUT", "/v2/keys/app/_state", {"value": "1"})
    with source.connect() as connection:
        for _ in range(1000):
            connection.request("PUT", "/v2/keys/app/visible?value=1")
    urls = [source.client_url]
    output = run_import(urls, target, code=1)
    assert "the source may have hidden v2 keys" in output
    assert WITHOUT_HIDDEN in output
    run_import(urls, target, WITHOUT_HIDDEN)
    assert v2_listing(target.start()) == v2_listing(source)


@pytest.mark.slow
def test_a_hidden_key_that_is_written_while_following_ends_the_import(
    source: Member, target: Member
) -> None:
    with Import([source.client_url], target, "--follow", NO_QUIET) as running:
        running.wait_for(CAUGHT_UP)
        source.request("PUT", "/v2/keys/app/_state", {"value": "1"})
        running.request_switch()
        assert '"/app/_state"' in running.wait_exit(1)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("path", "body"),
    [("users/app", {"user": "app", "password": "secret"}), ("roles/app", {"role": "app"})],
)
def test_users_and_roles_without_authentication_are_left_out_only_on_request(
    source: Member, target: Member, path: str, body: dict[str, str]
) -> None:
    with source.connect() as connection:
        assert connection.request("PUT", f"/v2/auth/{path}", json.dumps(body)).status == 201
    output = run_import([source.client_url], target, code=1)
    assert "import its data directory" in output
    assert "--without-v2-users" in output
    run_import([source.client_url], target, "--without-v2-users")
