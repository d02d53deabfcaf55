"""`export`, `import` and `diff` copy and compare v2 trees."""

import json
import time
from types import SimpleNamespace

import pytest

from etcdpy.cli.common import http1
from etcdpy.cli.etcdctl.v2 import tree_changes, trees
from etcdpy.cli.etcdctl.v2.client import Client
from tests.cli.etcdctl.cluster import LEAVES_SOCKETS
from tests.cli.etcdctl.in_process import run
from tests.cli.etcdctl.v2.our_etcdctl import OurCtl
from tests.harness.process import Kind, Member

pytest_plugins = ("tests.harness.plugin",)
pytestmark = LEAVES_SOCKETS

AWKWARD = {
    "?a b%41#+&;=": "a+b&c=%41;",
    'quote"\\: \n\t': "two\nlines\n",
    "é😀\u2028": "\x00\x1b\ufffd\\ufffd😀<",
    "long" * 300: "null",
    "empty-value": "",
    "dir/ttls": "8080",
}


@pytest.fixture
def ctl(member):
    return OurCtl(member)


def export(ctl, *words):
    done = ctl.run(*words)
    assert done.code == 0, done
    return done.out


def load(ctl, text, *flags, code=0):
    done = ctl.run("import", "-", *flags, stdin=text)
    assert done.code == code, done
    return done.out + done.err


def tree(ctl, path):
    """Return the value of each node, by relative name, and whether it has a TTL."""
    found = {}
    left = [ctl.json("ls", "--recursive", path)["node"]]
    while left:
        node = left.pop()
        left += node["nodes"] or ()
        found[node["key"][len(path) :]] = (
            None if node.get("dir") else node["value"],
            "ttl" in node,
        )
    return found


def v3(member, *words, stdin=""):
    code, out, err = run(words, {"ETCDCTL_ENDPOINTS": member.client_url}, stdin.encode(), "/")
    return code, out.decode(), err.decode()


@pytest.mark.parametrize("output", ["simple", "json"])
def test_a_round_trip_keeps_directories_ttls_and_awkward_text(ctl, output):
    old, new = f"/{output}", f"/{output}-copy"
    for name, value in AWKWARD.items():
        ctl("set", f"{old}/{name}", value)
    ctl("mkdir", f"{old}/empty")
    ctl("mkdir", f"{old}/session", "--ttl=9000")
    ctl("set", f"{old}/session/lock", "me", "--ttl=5000")
    text = export(ctl, "-o", output, "export", old)

    assert load(ctl, text, "--dest-prefix", new) == "11 added, 0 changed, 0 removed, 0 unchanged\n"
    assert tree(ctl, new) == tree(ctl, old)
    assert 4000 < ctl.json("get", f"{new}/session/lock")["node"]["ttl"] <= 5000
    assert load(ctl, text, "--prune") == "0 added, 0 changed, 0 removed, 11 unchanged\n"
    assert ctl.run("diff", "-", "--dest-prefix", new, stdin=text).out == ""


def test_the_root_can_be_pruned_on_purpose(ctl):
    ctl("set", "/stray", "1")
    text = '{"prefix": "/old/", "keys": {"/old/kept": "1"}}'
    words = ("import", "-", "--prune", "--dry-run", "--dest-prefix", "/.")
    assert "- /stray" in ctl.run(*words, stdin=text).out


def test_diff_shows_what_prune_then_does(ctl):
    for name in ("same", "changed", "gone", "leased", "was-key", "was-dir/key", "secrets/a"):
        ctl("set", f"/d/{name}", "old\n")
    ctl("mkdir", "/d/timed", "--ttl=9000")
    text = export(ctl, "export", "/d")
    before = tree(ctl, "/d")
    ctl("rm", "--recursive", "/d/was-dir")
    for name in ("gone", "was-key"):
        ctl("rm", f"/d/{name}")
    for name in ("changed", "was-dir", "was-key/sub/key", "extra/key", "secrets/a"):
        ctl("set", f"/d/{name}", "new\n")
    ctl("set", "/d/leased", "old\n", "--ttl=9000")
    ctl("updatedir", "/d/timed")
    ctl("set", "/dx", "a sibling")
    edited = tree(ctl, "/d")

    shown = ctl.run("diff", "-", stdin=text).out
    assert "~ /d/changed\n--- cluster\n+++ file\n@@ -1 +1 @@\n-new\n+old\n" in shown
    assert "~ /d/leased (loses its TTL)\n~ /d/secrets/a\nThe values are not shown" in shown
    assert "~ /d/timed/ (gets a TTL of " in shown
    assert "- /d/extra/\n" in shown
    assert "not shown" not in ctl.run("diff", "-", "--reveal", stdin=text).out
    assert "/d/was-dir is a key in the cluster, but a directory in the file" in load(
        ctl, text, code=1
    )
    counts = "4 to add, 4 to change, 6 to remove, 3 unchanged\n"
    assert load(ctl, text, "--prune", "--dry-run").endswith(counts)
    assert tree(ctl, "/d") == edited
    assert load(ctl, text, "--prune") == "4 added, 4 changed, 6 removed, 3 unchanged\n"
    assert (tree(ctl, "/d"), ctl("get", "/dx")) == (before, "a sibling\n")


@pytest.mark.parametrize("flags", [(), ("--prune",)])
def test_an_import_after_a_failover_leaves_live_locks_alone(ctl, flags):
    top = f"/failover{len(flags)}"
    for name in ("config", "session/owner"):
        ctl("set", f"{top}/{name}", "old")
    ctl("updatedir", f"{top}/session", "--ttl=9000")
    ctl("set", f"{top}/leader", "old", "--ttl=9000")
    text = export(ctl, "export", top)
    for name in ("leader", "locks/job"):
        ctl("set", f"{top}/{name}", "new", "--ttl=9000")
    for name in ("config", "session/owner", "session/extra"):
        ctl("set", f"{top}/{name}", "new")
    expected = tree(ctl, top) | {"/config": ("old", False)}

    assert ctl.run("diff", "-", stdin=text).out.count(top) == 1
    shown = load(ctl, text, *flags, code=1)
    assert tree(ctl, top) == expected
    names = ["leader", "session/owner"]
    names += ["locks/job", "session/extra"] if flags else []
    skipped = [line.partition(" was skipped")[0] for line in shown.splitlines()[1:-1]]
    assert skipped == [f"{top}/{name}" for name in sorted(names)]


@pytest.mark.parametrize("flags", [(), ("--prune",)])
def test_an_import_removes_a_ttl_that_was_set_by_mistake(ctl, flags):
    top = f"/mistake{len(flags)}"
    for name in ("same", "changed", "dir/key"):
        ctl("set", f"{top}/{name}", "old")
    text = export(ctl, "export", top)
    expected = tree(ctl, top)
    for name, value in (("same", "old"), ("changed", "new"), ("dir/lock", "live")):
        ctl("set", f"{top}/{name}", value, "--ttl=9000")
    ctl("updatedir", f"{top}/dir", "--ttl=9000")
    for name in ("dir/key", "dir/extra"):
        ctl("set", f"{top}/{name}", "new")
    expected |= {"/dir/lock": ("live", True)} | ({} if flags else {"/dir/extra": ("new", False)})

    shown = ctl.run("diff", "-", stdin=text).out
    assert (shown.count(top), shown.count("(loses its TTL)")) == (5, 3)
    assert f"4 changed, {len(flags)} removed" in load(ctl, text, *flags, "--keep-ttl-keys")
    assert tree(ctl, top) == expected
    assert ctl.run("diff", "-", stdin=text).out.count(top) == (0 if flags else 1)


@pytest.mark.parametrize("flags", [(), ("--dry-run",), ("--yes",)])
def test_prune_fails_if_it_leaves_a_key_with_a_ttl_unless_told_to_keep_it(ctl, flags):
    ctl("set", "/unpruned/lock", "live", "--ttl=9000")
    ctl("set", "/unpruned/extra", "1")
    text = '{"prefix": "/unpruned/", "keys": {}}'
    assert "--keep-ttl-keys" in load(ctl, text, "--prune", *flags, code=1)
    assert ("/extra" in tree(ctl, "/unpruned")) == ("--dry-run" in flags)
    load(ctl, text, "--prune", "--keep-ttl-keys", *flags)
    assert tree(ctl, "/unpruned")["/lock"] == ("live", True)


def test_an_import_leaves_a_key_alone_whose_directory_keeps_its_ttl(ctl):
    ctl("mkdir", "/unlisted/session", "--ttl=9000")
    ctl("set", "/unlisted/session/owner", "live")
    before = tree(ctl, "/unlisted")
    text = '{"prefix": "/unlisted/", "keys": {"/unlisted/session/owner": "none"}}'
    shown = load(ctl, text, code=1)
    assert tree(ctl, "/unlisted") == before
    assert "/unlisted/session/owner was skipped" in shown


@pytest.mark.parametrize("name", ["/in-the-way/lock", "/in-the-way/dir", "/in-the-way/dir/lock/a"])
def test_prune_does_not_delete_a_lock_to_make_room(ctl, name):
    for lock in ("lock", "dir/lock"):
        ctl("set", f"/in-the-way/{lock}", "live", "--ttl=9000")
    name += "/" * name.endswith("lock")
    before = tree(ctl, "/in-the-way")
    text = {"prefix": "/in-the-way/", "keys": {name: ""}}
    assert "remove it first" in load(ctl, json.dumps(text), "--prune", code=1)
    assert tree(ctl, "/in-the-way") == before


def test_hidden_keys_can_be_exported_by_name_and_are_never_pruned(ctl):
    for name in ("_dir/key", "_key", "shown"):
        ctl("set", f"/h/{name}", "old")
    visible = ("export", "/h", "--without-other-hidden-keys")
    assert "_" not in ctl(*visible)
    text = ctl(*visible, "--hidden=/h/_dir", "--hidden=/h/_key")
    ctl("rm", "--recursive", "/h/_dir")
    for name in ("_key", "_new", "extra/_key"):
        ctl("set", f"/h/{name}", "new")

    shown = load(ctl, text, "--prune", code=1)
    assert "/h/extra/ was not removed" in shown
    assert "3 changes were applied" in shown
    values = [ctl("get", f"/h/{name}") for name in ("_dir/key", "_key", "_new", "extra/_key")]
    assert values == ["old\n", "old\n", "new\n", "new\n"]
    as_key = json.dumps({"prefix": "/h/", "keys": {"/h/extra": "1"}})
    assert "hidden or new keys" in load(ctl, as_key, "--prune", code=1)
    assert "remove it first" in load(ctl, '{"keys": {"/h/_dir": "1"}}', code=1)
    assert ctl.run("export", "/h", "--hidden=/h/_typo").code == 6
    assert ctl.run("export", "/h", "--hidden=/_other").code == 128


@pytest.mark.parametrize("name", ["added", "changed", "removed", "removed-dir", "timed-dir"])
def test_a_concurrent_change_is_not_overwritten(ctl, monkeypatch, name):
    top = f"/race-{name}"
    stored = {"changed": "old", "removed": "old", "removed-dir/": "", "timed-dir/": ""}
    load(ctl, json.dumps({"keys": {f"{top}/{key}": value for key, value in stored.items()}}))
    keys = {f"{top}/added": "ours", f"{top}/changed": "ours", f"{top}/timed-dir/": ""}
    text = json.dumps({"prefix": f"{top}/", "keys": keys, "ttls": {f"{top}/timed-dir/": 9000}})

    def write_late(*arguments):
        ctl.member.request("DELETE", f"/v2/keys{top}/{name}?dir=true")
        ctl.member.request("PUT", f"/v2/keys{top}/{name}", {"value": "theirs"})
        tree_changes.write_changes(*arguments)

    monkeypatch.setattr(trees, "write_changes", write_late)
    assert "was modified concurrently" in load(ctl, text, "--prune", code=1)
    assert ctl("get", f"{top}/{name}") == "theirs\n"


def test_a_directory_that_expires_meanwhile_does_not_become_permanent(ctl, monkeypatch):
    times_s = iter((time.monotonic(), time.monotonic() + 9000))
    monkeypatch.setattr(tree_changes, "time", SimpleNamespace(monotonic=lambda: next(times_s)))
    text = '{"keys": {"/brief/": "", "/brief/key": "1"}, "ttls": {"/brief/": 5000}}'
    assert "/brief/ expired during the import" in load(ctl, text, code=1)
    assert ctl("ls", "/brief") == ""


def test_a_directory_with_a_ttl_is_filled_before_other_keys_are_written(ctl):
    """Otherwise it could expire during a long import, which would then fail."""
    names = ["a/", "a/b/", "a/b/key", "a/key", "z"]
    keys = {f"/filled/{name}": "" for name in names}
    load(ctl, json.dumps({"keys": keys, "ttls": {"/filled/a/": 9000, "/filled/a/b/": 9000}}))
    nodes = [ctl.member.request("GET", f"/v2/keys{key}").json()["node"] for key in keys]
    indexes = [node["createdIndex"] for node in nodes]
    assert indexes == sorted(indexes)


@pytest.mark.parametrize(("flags", "size_max"), [((), 32), (("-c=4",), 4), (("-c=1",), 1)])
def test_keys_are_read_and_written_in_batches(ctl, monkeypatch, flags, size_max):
    send_together = Client.send_together
    sizes = {"GET": [], "PUT": []}

    def note_size(client, requests):
        sizes[requests[0].method].append(len(requests))
        return send_together(client, requests)

    monkeypatch.setattr(Client, "send_together", note_size)
    monkeypatch.setattr(Client, "try_another_connection", lambda *_: True)
    count = size_max * (size_max + 2) // 2 + size_max
    keys = {f"/together{size_max}/key{number}": "1" for number in range(count)}
    text = json.dumps({"keys": keys})  # without a prefix, each key is read by its name
    assert load(ctl, text, *flags).startswith(f"{count} added")
    assert (max(sizes["GET"]), max(sizes["PUT"])) == (size_max, size_max)


def test_an_import_needs_a_writer(ctl):
    assert "-c must be at least 1" in load(ctl, '{"keys": {"/a": "1"}}', "-c=0", code=1)


@pytest.mark.parametrize(("idle_s_max", "is_reused"), [(float("inf"), True), (0, False)])
def test_an_import_reuses_a_connection_unless_it_was_idle(ctl, monkeypatch, idle_s_max, is_reused):
    connect = http1._connect
    calls = []
    monkeypatch.setattr(http1, "_connect", lambda *given: calls.append(1) or connect(*given))
    monkeypatch.setattr(http1, "_IDLE_S_MAX", idle_s_max)
    top = f"/reused-{is_reused}/"
    keys = {f"{top}key{number}": "1" for number in range(40)}
    assert load(ctl, json.dumps({"prefix": top, "keys": keys}), "-c=16").startswith("40 added")
    assert (len(calls) < 20) == is_reused


def test_directories_and_in_order_keys_are_written_in_order(ctl):
    queue = [f"/ordered/queue/{number:020}" for number in range(40)]
    directories = [f"/ordered/{name}/" for name in "abcdefghij"]
    keys = dict.fromkeys([*queue, *directories, *(f"{one}key" for one in directories)], "")
    text = {"prefix": "/ordered/", "keys": keys, "ttls": dict.fromkeys(directories, 9000)}
    assert load(ctl, json.dumps(text), "-c=16").startswith("60 added")
    *timed, last = ctl.json("ls", "--recursive", "--sort", "/ordered")["node"]["nodes"]
    assert all("ttl" in node for node in timed)
    indexes = [node["createdIndex"] for node in last["nodes"]]
    assert indexes == sorted(indexes)


def test_the_contents_of_in_order_directories_are_written_in_order(ctl):
    names = [f"/nested/{number:020}/{'deep/' * (number % 3)}key" for number in range(30)]
    load(ctl, json.dumps({"prefix": "/nested/", "keys": dict.fromkeys(names, "1")}))
    jobs = ctl.json("ls", "--sort", "/nested")["node"]["nodes"]
    indexes = [node["createdIndex"] for node in jobs]
    assert indexes == sorted(indexes)


def test_a_failed_import_counts_every_write_and_removes_nothing(ctl, monkeypatch):
    ctl("set", "/failed/old", "1")
    keys = {f"/failed/key{number:02}": "ours" for number in range(60)}

    def write_late(*arguments):
        ctl.member.request("PUT", "/v2/keys/failed/key10", {"value": "theirs"})
        tree_changes.write_changes(*arguments)

    monkeypatch.setattr(trees, "write_changes", write_late)
    shown = load(ctl, json.dumps({"prefix": "/failed/", "keys": keys}), "--prune", "-c=16", code=1)
    stored = tree(ctl, "/failed")
    count = [*stored.values()].count(("ours", False))
    assert shown.startswith(f"{count} changes were applied before the error\n")
    assert ("/failed/key10" in shown, "/old" in stored, 10 <= count < 30) == (True, True, True)


def test_a_name_that_the_api_replaces_fails_the_export(ctl):
    ctl("set", "/binary-name/\udcff", "1")
    done = ctl.run("export", "/binary-name")
    assert (done.code, done.out, "is not UTF-8" in done.err) == (1, "", True)
    assert "cannot remove" in load(ctl, '{"prefix":"/binary-name/","keys":{}}', "--prune", code=1)


def test_a_single_key_and_the_root_are_trees_too(ctl):
    ctl("set", "/single/moved-to-root", "1")
    load(ctl, ctl("export", "/single/moved-to-root"), "--dest-prefix=/renamed")
    load(ctl, export(ctl, "export", "/single"), "--dest-prefix=/")
    assert ctl("get", "/renamed") == ctl("get", "/moved-to-root") == "1\n"


@pytest.mark.parametrize(
    ("text", "flags", "code", "message"),
    [
        ('{"keys": {"/bad/a": "1", "/bad/a/b": "2"}}', (), 1, "cannot both exist"),
        ('{"keys": {"/bad/a": "1", "/bad/../b": "2"}}', (), 1, "not a v2 path"),
        ('{"keys": {"bad": "1"}}', (), 1, "not a v2 path"),
        ('{"prefix": "/bad/..", "keys": {}}', ("--prune",), 1, "not a v2 path"),
        ('{"keys": {"/bad/": "1"}}', (), 1, "cannot have a value"),
        ('{"keys": {"/": ""}, "ttls": {"/": 1}}', (), 1, "cannot have a TTL"),
        ('{"keys": {"/bad": "1"}, "ttls": {"/bad": 0}}', (), 1, "must be 1 to"),
        ('{"keys": {"/bad": "1"}, "ttls": {"/bad": 9999999999}}', (), 1, "must be 1 to"),
        ('{"keys": {"/bad": "1"}, "ttls": {"/other": 1}}', (), 1, "not under `keys:`"),
        ('{"keys": {"/bad": "1"}, "ttls": 1}', (), 1, "must be a mapping"),
        ('# etcdctl export\nkeys:\n  "/bad": "1"\n', (), 1, "truncated"),
        ('prefix: /bad/\nkeys:\n  "/bad/a": "1"\n', ("--prune",), 128, "add --yes"),
        ('{"keys": {"/bad": "1"}}', ("--prune",), 128, "needs a file with a prefix"),
        ('{"keys": {"/bad": "1"}}', ("--dest-prefix=/bad",), 128, "`prefix` field"),
        ('{"keys": {"/bad": "1"}}', ("--hidden=/_a",), 128, "needs --snap"),
        ("", ("--snap=old",), 128, "not both"),
    ],
)
def test_bad_input_changes_nothing(ctl, text, flags, code, message):
    assert message in load(ctl, text, *flags, code=code)
    assert ctl.member.request("GET", "/v2/keys/bad").status == 404


def test_a_snapshot_takes_no_flags_of_an_export(ctl):
    done = ctl.run("import", "--snap=old", "--dry-run")
    assert (done.code, "--dry-run needs a file from export" in done.err) == (128, True)


def test_yes_prunes_with_a_file_that_has_no_end_marker(ctl):
    ctl("set", "/yes/old", "1")
    load(ctl, "prefix: /yes/\nkeys:\n  /yes/new: 2\n", "--prune", "--yes")
    assert ctl("ls", "/yes") == "/yes/new\n"


@pytest.mark.parametrize("output", ["simple", "json"])
def test_v3_does_not_import_a_v2_tree(ctl, tmp_path, output):
    ctl("set", "/only-v2/a", "1")
    (tmp_path / "file").write_text(export(ctl, "-o", output, "export", "/only-v2"))
    code, _, err = v3(ctl.member, "import", str(tmp_path / "file"))
    assert (code, "Set ETCDCTL_API=2" in err) == (1, True)


def test_a_user_needs_only_the_directory_and_an_empty_v3_export_hints_at_v2(tmp_path):
    with Member(Kind.ETCDPY, tmp_path, "--bcrypt-cost=4") as member:
        ctl = OurCtl(member.start())
        assert v3(member, "export", "")[2] == ""
        ctl("set", "/app/dir/key", "1")
        everything = export(ctl, "export", "")
        assert load(ctl, everything, "--prune") == "0 added, 0 changed, 0 removed, 3 unchanged\n"
        ctl("role", "add", "app")
        ctl("role", "grant", "app", "--path=/app/*", "--readwrite")
        for user in ("root:pw", "alice:pw"):
            ctl("user", "add", user)
        ctl("user", "grant", "alice", "--roles=app")
        assert ctl.run("auth", "enable").code == 0
        root, alice = (OurCtl(member, "-u", one) for one in ("root:pw", "alice:pw"))
        root("role", "revoke", "guest", "--path=/*", "--readwrite")

        text = export(alice, "export", "/app")
        root("rm", "--recursive", "/app")
        assert "Insufficient credentials" in load(ctl, text, code=4)
        assert load(alice, text).startswith("3 added")
        root("set", "/app/extra/key", "1")
        assert "2 removed" in load(alice, text, "--prune")
        assert (alice.run("export", "/").code, ctl.run("export", "/app").out) == (4, "")

        login = "--user=root:pw"
        code, out, err = v3(member, login, "export", "")
        assert (code, "keys: {}" in out, "set ETCDCTL_API=2" in err) == (0, True, True)
        v3(member, login, "put", "a", "1")
        assert v3(member, login, "export", "")[2] == ""


OTHER_FORMATS = {
    "consul": '[\n\t{\n\t\t"key": "app/keys",\n\t\t"flags": 0,\n\t\t"value": "eA=="\n\t}\n]\n',
    "v2-recursive": '{"action":"get","node":{"dir":true,"nodes":[{"key":"/a","value":"keys: 1"}]}}',
    "v2-key": '{"action":"get","node":{"key":"/a","value":"1"}}',
    "v3-get": '{"header":{"revision":2},"kvs":[{"key":"YQ==","value":"MQ=="}],"count":1}',
    "yaml-list": "- key: /a\n  value: b\n",
}


@pytest.mark.parametrize("name", OTHER_FORMATS)
def test_a_file_in_another_format_is_shown_the_right_one(ctl, member, name):
    code, _, v3_error = v3(member, "import", "-", stdin=OTHER_FORMATS[name])
    assert code == 1
    for error in (v3_error, load(ctl, OTHER_FORMATS[name], code=1)):
        assert "wrong format" in error
        example = error[error.index("{") :]
        assert load(ctl, example, "--dry-run").startswith("+ /app/")
        assert v3(member, "import", "-", "--dry-run", stdin=example)[1].startswith("+ /app/")
