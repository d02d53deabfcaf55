"""`export`, `import` and `copy-v2` copy every key as it was, or fail."""

import json
import os
import time
import tracemalloc

import pytest

from tests.cli.etcdctl.cluster import LEAVES_SOCKETS, Etcdctl
from tests.cli.etcdctl.v2.our_etcdctl import OurCtl
from tests.harness.process import Kind, Member

pytestmark = LEAVES_SOCKETS

VISIBLE = "--without-other-hidden-keys"
MIB = 1024 * 1024


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("member")) as member:
        yield member.start()


@pytest.fixture
def v2(member):
    return OurCtl(member)


@pytest.fixture
def v3(member):
    return Etcdctl(member)


@pytest.fixture(params=["v2", "v3"])
def failed_import(request, v2, v3):
    """A function that imports a file, expects status 1, and returns the error."""

    def run(path):
        if request.param == "v2":
            done = v2.run("import", str(path))
            assert done.code == 1
            return done.err
        code, _, err = v3.run("import", str(path))
        assert code == 1
        return err.decode()

    return run


def lease_of(v3, key):
    (kv,) = v3.json("get", key, "-w", "json")["kvs"]
    return kv.get("lease", 0)


def granted_s(v3, key):
    return v3.json("lease", "timetolive", f"{lease_of(v3, key):x}", "-w", "json")["granted-ttl"]


@pytest.mark.parametrize("size", [1, 300_000], ids=["short", "sent-in-slices"])
def test_hidden_keys_are_exported_and_copied(v2, v3, size):
    top = f"/dns{size}"
    keys = {f"{top}/_acme-challenge": "x" * size, f"{top}/_tcp/_sip/a": "1", f"{top}/www": "2"}
    v2.run("import", "-", stdin=json.dumps({"keys": keys}))
    exported = json.loads(v2("-o", "json", "export", top))["keys"]
    assert {key: value for key, value in exported.items() if value} == keys
    assert v3("copy-v2", top).startswith("3 added")


def test_a_listing_has_hidden_keys_only_on_request(v2, member):
    v2("set", "/listed/_key", "1")
    assert b"_key" in member.request("GET", "/v2/keys/listed?hidden=true").body
    assert b"_key" not in member.request("GET", "/v2/keys/listed?hidden=false").body
    for query in ("hidden=yes", "hidden=true&wait=true", "hidden=true&after=1"):
        assert member.request("GET", f"/v2/keys/listed?{query}").status == 400


def test_a_user_exports_the_hidden_keys_that_it_may_read(tmp_path):
    with Member(Kind.ETCDPY, tmp_path, "--bcrypt-cost=4") as member:
        ctl = OurCtl(member.start())
        for key in ("/app/_own", "/_other"):
            ctl("set", key, "1")
        ctl("user", "add", "root:pw")
        ctl("user", "add", "alice:pw", "--read=/app")
        assert ctl.run("auth", "enable").code == 0
        alice = OurCtl(member, "-u", "alice:pw")
        assert "/app/_own" in alice("export", "/app")
        assert (alice.run("export", "/").code, ctl.run("export", "/app").code) == (4, 4)


@pytest.mark.live
def test_a_server_that_cannot_list_hidden_keys_needs_the_flag(tmp_path):
    with Member(Kind.ETCD, tmp_path, "--enable-v2") as member:
        v2, v3 = OurCtl(member.start()), Etcdctl(member)
        for key in ("/app/_key", "/app/shown"):
            v2("set", key, "1")
        done = v2.run("export", "/app")
        assert (done.code, done.out, VISIBLE in done.err) == (1, "", True)
        code, _, err = v3.run("copy-v2", "/app")
        assert (code, VISIBLE.encode() in err, v3("count", "")) == (1, True, "0\n")

        assert "/app/_key" in v2("export", "/app", VISIBLE, "--hidden=/app/_key")
        assert "/app/_key" in v2("export", "/app/_key")
        assert v3("copy-v2", "/app", VISIBLE).startswith("1 added")
        assert v3("copy-v2", "/app/_key").startswith("1 added")


@pytest.mark.parametrize("flags", [(), ("--dry-run",)])
def test_an_import_fails_if_it_leaves_a_key_with_a_ttl_as_it_is(v2, flags):
    v2("set", "/timed/key", "live", "--ttl=9000")
    text = '{"keys": {"/timed/key": "file"}, "ttls": {"/timed/key": 9000}}'
    done = v2.run("import", "-", *flags, stdin=text)
    assert (done.code, "/timed/key was skipped" in done.err) == (1, True)
    assert v2("get", "/timed/key") == "live\n"


@pytest.mark.slow
@pytest.mark.parametrize("output", ["simple", "json"])
@pytest.mark.parametrize("edit", ["", "\n"], ids=["streamed", "parsed"])
def test_a_leased_key_comes_back_with_a_lease(v2, v3, tmp_path, output, edit):
    top = f"/leased-{output}{len(edit)}/"
    values = {"lock": "two\nlines", "binary": os.fsdecode(b"\xff"), os.fsdecode(b"\xfe"): "x"}
    for name, value in values.items():
        v3("put", top + name, value, "--ttl=9000")
    v3("put", top + "plain", "1")
    before = v3.run("get", "--prefix", top)
    path = tmp_path / "export"
    path.write_text(v3("export", top, "-w", output) + edit)
    assert v3("import", str(path)).endswith("4 unchanged\n")
    v3("del", "--prefix", top)

    assert v3("import", str(path)).startswith("4 added")
    assert v3.run("get", "--prefix", top) == before
    assert all(8000 < granted_s(v3, top + name) <= 9000 for name in values)
    assert lease_of(v3, top + "plain") == 0


def test_a_backup_of_a_deletion_keeps_the_ttl_in_both_apis(v2, v3, tmp_path):
    path = str(tmp_path / "backup")
    v3("put", "/deleted/lock", "me", "--ttl=9000")
    v3("del", "--prefix", "/deleted/", "--backup", path)
    v3("import", path, "--dest-prefix=/moved/")
    v2("import", path)
    assert granted_s(v3, "/moved/lock") > 8000
    assert v2.json("get", "/deleted/lock")["node"]["ttl"] > 8000


def test_an_ended_lease_and_a_held_key_fail_the_import(v3, tmp_path):
    for name in ("ended", "held"):
        v3("put", f"/past/{name}", "old", "--ttl=9000")
    revision = v3.json("put", "/past/plain", "old", "-w", "json")["header"]["revision"]
    v3("lease", "revoke", f"{lease_of(v3, '/past/ended'):x}")
    v3("put", "/past/held", "new", "--ttl=9000")
    v3("del", "/past/plain")
    path = tmp_path / "export"
    path.write_text(v3("export", "/past/", f"--rev={revision}"))

    code, _, err = v3.run("import", str(path))
    assert (code, err.count(b" was skipped: ")) == (1, 2)
    assert v3("get", "--prefix", "/past/") == "/past/held\nnew\n/past/plain\nold\n"
    path.write_text('{"keys": {"/past/ended": {"value": "old"}}}')
    v3("import", str(path))
    assert lease_of(v3, "/past/ended") == 0


@pytest.mark.parametrize(
    ("data", "line"),
    [
        (b'{\n"keys": {\n  "/cut": "' + b'\\"' * 200_000, 3),
        (b'{\n"keys": {\n  "/cut": "' + b'\\"/*' * 100_000 + b"\\", 3),
        (b'{\n"keys": {\n' + b"/* " * 130_000, 3),
        (b'{\n/* a\ncomment */\n"keys": {\n  "/cut": "1', 5),
        (b'# etcdctl export\nkeys:\n  "/cut": "' + b'\\"' * 200_000, 3),
        (b'keys:\n  "/cut": "' + b'\\"' * 200_000, 2),
        (b'# etcdctl export\nkeys:\n  "/cut": "\xc3', 3),
    ],
    ids=["json", "in-escape", "in-comment", "after-comment", "yaml", "no-markers", "in-character"],
)
def test_a_cut_file_is_reported_with_its_line(failed_import, tmp_path, data, line):
    (tmp_path / "cut").write_bytes(data)
    began_s = time.process_time()
    assert f"line {line}: " in failed_import(tmp_path / "cut")
    assert time.process_time() - began_s < 5  # a quadratic search takes minutes


def test_an_oversized_value_is_refused_before_it_is_read(failed_import, tmp_path):
    with (tmp_path / "large").open("wb") as file:
        file.write(b'# etcdctl export\nrevision: 1\nkeys:\n  "/large": "')
        file.writelines([b"x" * MIB] * 40)
        file.write(b'"\n# end of etcdctl export\n')
    tracemalloc.start()
    try:
        error = failed_import(tmp_path / "large")
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert "line 4 has a value of more than" in error
    assert peak_bytes < 30 * MIB


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        json.dumps({"keys": {f"/many/{number}": "x" * 4000 for number in range(1000)}}),
        "keys:\n" + "".join(f"    /many/{number}: {'x' * 4000}\n" for number in range(1000)),
        json.dumps({"keys": {"/escaped": "\0" * MIB}}),
    ],
    ids=["one-line", "no-quotes", "escapes"],
)
def test_a_large_file_is_no_oversized_value(v3, tmp_path, text):
    (tmp_path / "file").write_text(text)
    v3("import", str(tmp_path / "file"), "--dry-run")


def test_deep_keys_cost_little_more_than_shallow_ones(v2):
    def diff_s(directory):
        keys = {f"{directory}/{number}": "1" for number in range(3000)}
        text = json.dumps({"prefix": "/deep/", "keys": keys})
        began_s = time.process_time()
        assert v2.run("diff", "-", stdin=text).out.count("+ /deep/") == 3000
        return time.process_time() - began_s

    assert diff_s("/deep" + "/d" * 390) < 4 * diff_s("/deep/" + "d" * 779)
