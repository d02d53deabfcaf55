"""An import does not expose v2 keys that an etcd with v3 authentication may not have served."""

import json
from pathlib import Path

import pytest

from tests.cli.importing.etcd_files import message, put, request, save_database, save_directory
from tests.cli.importing.running import rejected, run_import
from tests.harness.process import Kind, Member

QUESTION = "pass --enable-v2=false"
ROOT = message({1: b"root", 2: b"hash", 3: b"root"})


def v2_put(path: bytes, value: bytes = b"v") -> bytes:
    return message({2: b"PUT", 3: path, 4: value, 5: 0})


def v2_auth(*readable: str) -> list[bytes]:
    guest = {"role": "guest", "permissions": {"kv": {"read": readable, "write": []}}}
    return [v2_put(b"/2/roles/guest", json.dumps(guest).encode()), v2_put(b"/2/enabled", b"true")]


def save_protected(tmp_path: Path, entries: list[bytes], release: str = "3.5.0") -> Path:
    old = save_directory(tmp_path / "old", entries)
    auth = {b"authEnabled": b"\1", b"authRevision": (3).to_bytes(8)}
    save_database(old / "member/snap/db", 0, release, auth=auth, authUsers={b"root": ROOT})
    return old


@pytest.mark.parametrize("entries", [[v2_put(b"/1/_a")], [v2_put(b"/1/a"), *v2_auth("/a")]])
def test_the_operator_must_choose_before_anything_is_created(tmp_path, entries):
    old, new = save_protected(tmp_path, entries), tmp_path / "new"
    assert QUESTION in rejected(old, new)
    assert not new.exists()
    preview = run_import(old, new, "--dry-run")
    assert (preview.code, QUESTION in preview.err) == (0, True)


@pytest.mark.parametrize("is_root_saved", [False, True])
def test_authentication_that_only_the_log_enables_counts(tmp_path, is_root_saved):
    added = [] if is_root_saved else [request(1100, {1: b"root", 2: b"pw"})]
    old = save_directory(tmp_path / "old", [v2_put(b"/1/a"), *added, request(1000, b""), put(b"a")])
    if is_root_saved:
        save_database(old / "member/snap/db", 0, authUsers={b"root": ROOT})
    assert QUESTION in rejected(old, tmp_path / "new")


def test_an_attempt_to_enable_authentication_without_a_root_user_does_not_count(tmp_path):
    """etcd logs the request and rejects it, as when a v2 user runs the v3 `etcdctl auth enable`."""
    entries = [v2_put(b"/1/a"), request(1100, {1: b"app", 2: b"pw"}), request(1000, b"")]
    outcome = run_import(save_directory(tmp_path / "old", entries), tmp_path / "new")
    assert (outcome.code, outcome.err) == (0, "")


@pytest.mark.parametrize("flag", ["--enable-v2", "--enable-v2=false", "--root-password-file=pw"])
def test_each_choice_is_accepted(tmp_path, flag):
    outcome = run_import(save_protected(tmp_path, [v2_put(b"/1/a")]), tmp_path / "new", flag)
    assert (outcome.code, outcome.err) == (0, "")


def test_the_choice_can_be_in_the_configuration_file(tmp_path):
    old = save_protected(tmp_path, [v2_put(b"/1/a")])
    file = tmp_path / "etcd.yaml"
    file.write_text(f"data-dir: {tmp_path / 'new'}\n")
    assert QUESTION in rejected(old, tmp_path / "new", f"--config-file={file}")
    file.write_text(f"data-dir: {tmp_path / 'new'}\nenable-v2: true\n")
    assert run_import(old, tmp_path / "new", f"--config-file={file}").code == 0


def test_a_root_password_is_no_choice_if_it_leaves_the_guest_role_open(tmp_path):
    old = save_protected(tmp_path, [v2_put(b"/1/a"), *v2_auth("/*")])
    error = rejected(old, tmp_path / "new", "--root-password-file=pw")
    assert (QUESTION in error, "--root-password-file" in error) == (True, False)


@pytest.mark.parametrize(
    ("entries", "release"),
    [
        ([b""], "3.5.0"),
        ([v2_put(b"/1/a"), *v2_auth()], "3.5.0"),
        ([v2_put(b"/1/a")], "3.3.0"),  # it serves v2 by default, as etcdpy does
    ],
)
def test_nothing_is_asked_if_the_same_flags_expose_nothing_new(tmp_path, entries, release):
    outcome = run_import(save_protected(tmp_path, entries, release), tmp_path / "new")
    assert (outcome.code, outcome.err) == (0, "")


@pytest.mark.parametrize(
    ("flag", "status"),
    [("--enable-v2", 200), ("--enable-v2=false", 404), ("--root-password-file={}", 401)],
)
def test_a_start_with_the_same_flags_serves_what_was_chosen(tmp_path, flag, status):
    (tmp_path / "password").write_text("secret")
    old = save_protected(tmp_path, [v2_put(b"/1/a")])
    flags = flag.format(tmp_path / "password"), "--bcrypt-cost=4"
    with Member(Kind.ETCDPY, tmp_path / "new", *flags) as new:
        same = new.arguments()[len(Kind.ETCDPY.command()) :]
        assert run_import(old, new.data_dir, *same).code == 0
        new.launch()
        new.wait_for_log("ready to serve client requests")
        assert new.request("GET", "/v2/keys/a").status == status
