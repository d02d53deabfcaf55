"""Exporting, importing, editing and deleting keys, without losing concurrent changes."""

import gc
import json
import os
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from etcdpy.cli.etcdctl.commands.edit.document_parser import DocumentError, read_tree
from tests.cli.etcdctl.cluster import KINDS
from tests.cli.etcdctl.in_process import run
from tests.cli.etcdctl.terminal import run_on_terminal
from tests.harness.ports import free_port
from tests.harness.process import Member

pytestmark = [
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]

Ctl = Callable[..., str]


@pytest.fixture(scope="module", params=KINDS)
def member(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Member]:
    with Member(request.param, tmp_path_factory.mktemp("member")) as one:
        yield one.start()


@pytest.fixture
def ctl(member: Member, tmp_path: Path) -> Iterator[Ctl]:
    """Run a command in an empty directory. Return its stdout, or its stderr if it failed."""

    def call(*words: str, code: int = 0, stdin: bytes = b"", **variables: str) -> str:
        environment = {"PATH": os.environ["PATH"], "ETCDCTL_ENDPOINTS": member.client_url}
        done, out, err = run(words, environment | variables, stdin, str(tmp_path))
        assert done == code, err
        return (err if code else out).decode("utf-8", "surrogateescape")

    call("del", "", "--prefix")
    yield call
    gc.collect()


def test_a_prefix_is_restored_from_an_export(ctl: Ctl, tmp_path: Path) -> None:
    ctl("put", "/a/1", "one")
    ctl("put", "/a/2", stdin=b"\xff\x1b[2J")
    ctl("put", "/b", "other")
    for name, flags in (("keys.yml", ()), ("keys.json", ("-w", "json"))):
        text = ctl("export", "/a/", *flags)
        assert text.isascii()
        assert "\x1b" not in text
        (tmp_path / name).write_text(text)
        ctl("put", "/a/1", "changed")
        ctl("put", "/a/3\x1b", "new")
        ctl("del", "/a/2")
        planned = ctl("import", name, "--prune", "--dry-run")
        end = "1 to add, 1 to change, 1 to remove, 0 unchanged\n"
        assert planned == f"~ /a/1\n+ /a/2\n- /a/3\\x1b\n{end}"
        assert ctl("import", name, "--prune").startswith("1 added, 1 changed, 1 removed")
        assert ctl("export", "/a/").partition("keys")[2] == (
            ':\n  "/a/1": "one"\n  "/a/2": {"base64": "/xtbMko="}\n# end of etcdctl export\n'
        )
    assert ctl("import", "keys.yml", "--dest-prefix", "/c/").startswith("2 added")
    assert ctl("get", "/c/1") == "/c/1\none\n"
    assert ctl("get", "/b") == "/b\nother\n"


def test_incomplete_invalid_or_missing_files_are_rejected(ctl: Ctl) -> None:
    error = ctl("import", "-", "--prune", code=128, stdin=b"keys:\n  /a: b\n")
    assert "--prune needs a file with a prefix" in error
    assert "invalid YAML" in ctl("import", "-", code=1, stdin=b"keys:\n  /a: [")
    assert "no-file: no such file" in ctl("import", "no-file", code=1)


@pytest.mark.slow
@pytest.mark.parametrize("form", ["simple", "json", "backup"])
def test_a_truncated_export_changes_nothing(ctl: Ctl, tmp_path: Path, form: str) -> None:
    for key in ("/t/1", "/t/2", "/t/3"):
        ctl("put", key, "first\nsecond")
    if form == "backup":
        ctl("del", "--prefix", "/t/", "--backup", "b.yml")
        text = (tmp_path / "b.yml").read_text()
    else:
        text = ctl("export", "/t/", "-w", form)
    for key in ("/t/1", "/t/3"):
        ctl("put", key, "newer")
    before = ctl("export", "")
    lines = text.encode().splitlines(keepends=True)
    for count in range(len(lines)):
        data = b"".join(lines[:count])
        (tmp_path / "cut").write_bytes(data)
        error = ctl("import", "cut", "--prune", code=1)
        assert form == "json" or not count or "cut: the export is truncated" in error
        ctl("import", "cut", code=1)
        ctl("import", "-", "--prune", "--yes", code=1, stdin=data)
    assert ctl("export", "") == before


OLD_EXPORT = 'prefix: "/o/"\nrevision: 3\nkeys:\n  "/o/1": "one"\n'
BY_HAND = "prefix: /o/\nkeys:\n  /o/1: one\n"


@pytest.mark.parametrize("text", [OLD_EXPORT, BY_HAND])
def test_pruning_by_yaml_without_an_end_marker_needs_yes(
    ctl: Ctl, tmp_path: Path, text: str
) -> None:
    (tmp_path / "f").write_text(text)
    ctl("put", "/o/2", "two")
    assert "then add --yes" in ctl("import", "f", "--prune", code=128)
    assert ctl("import", "f", "--prune", "--dry-run").startswith("+ /o/1\n- /o/2\n")
    assert ctl("import", "f").startswith("1 added, 0 changed, 0 removed")
    assert ctl("import", "f", "--prune", "--yes").startswith("0 added, 0 changed, 1 removed")


def test_an_export_may_be_edited(ctl: Ctl) -> None:
    for key in ("/o/1", "/o/2"):
        ctl("put", key, "v")
    edited = "# mine\n" + ctl("export", "/o/").replace('"/o/2": "v"', "/o/3: w")
    done = ctl("import", "-", "--prune", stdin=edited.encode())
    assert done == "1 added, 0 changed, 1 removed, 1 unchanged\n"


@pytest.mark.slow
def test_on_a_terminal_pruning_without_an_end_marker_is_confirmed(
    ctl: Ctl, member: Member, tmp_path: Path
) -> None:
    (tmp_path / "f").write_text(BY_HAND)
    ctl("put", "/o/2", "two")
    args = ["--endpoints", member.client_url, "import", str(tmp_path / "f"), "--prune"]
    for answer, code, keys in ((b"\n", 1, "/o/2\n"), (b"y\n", 0, "/o/1\n")):
        done, shown = run_on_terminal(args, {}, answer)
        assert (done, "--prune deletes 1 keys" in shown) == (code, True)
        assert ctl("ls", "/o") == keys


@pytest.mark.slow
def test_a_large_import_is_split_into_transactions_that_the_server_accepts(ctl: Ctl) -> None:
    keys = {f"/m/{number}": "v" * 9000 for number in range(300)}
    text = json.dumps({"prefix": "/m/", "keys": keys}).encode()
    assert ctl("import", "-", stdin=text).startswith("300 added")
    assert ctl("import", "-", "--prune", stdin=b'{"prefix": "/m/", "keys": {}}') == (
        "0 added, 0 changed, 300 removed, 0 unchanged\n"
    )


def test_a_prefix_is_rolled_back_to_a_revision(ctl: Ctl) -> None:
    lease = ctl("lease", "grant", "600").split()[1]
    for key in ("/r/1", "/r/2"):
        ctl("put", key, "old", "--lease", lease)
    revision = json.loads(ctl("get", "/r", "-w", "json"))["header"]["revision"]
    ctl("put", "/r/1", "new", "--lease", lease)
    ctl("del", "/r/2")
    ctl("put", "/r/3", "new")
    flags = ("/r/", "--rev", str(revision), "--prune")
    assert ctl("restore", *flags, "--dry-run").startswith("~ /r/1\n+ /r/2\n- /r/3\n")
    assert ctl("restore", *flags) == "1 added, 1 changed, 1 removed, 0 unchanged\n"
    assert ctl("get", "/r/", "--prefix") == "/r/1\nold\n/r/2\nold\n"
    assert ctl("lease", "timetolive", lease, "--keys").count("/r/") == 2
    assert "future revision" in ctl("restore", "/r/", "--rev", "99999", code=1)
    assert "needs --rev" in ctl("restore", "/r/", code=128)


def test_a_key_is_put_with_a_ttl(ctl: Ctl) -> None:
    ctl("put", "/t", "v", "--ttl", "300")
    lease = json.loads(ctl("get", "/t", "-w", "json"))["kvs"][0]["lease"]
    assert "TTL(300s)" in ctl("lease", "timetolive", f"{lease:x}")
    assert "above 0" in ctl("put", "/t", "v", "--ttl", "0", code=128)
    assert "cannot be combined" in ctl("put", "/t", "v", "--ttl", "9", "--lease", "1", code=128)


def test_an_editor_changes_a_value(ctl: Ctl) -> None:
    ctl("put", "/e.yml", "a: 1")
    assert ctl("edit", "/e.yml", EDITOR="true") == "unchanged\n"
    script = "sh -c 'case $0 in *.yml) echo a: 2 >$0;; esac'"
    assert ctl("edit", "/e.yml", EDITOR=script) == "OK\n"
    assert ctl("get", "/e.yml") == "/e.yml\na: 2\n"
    assert "nothing was written" in ctl("edit", "/e.yml", EDITOR="false", code=1)
    assert "set EDITOR" in ctl("edit", "/e.yml", EDITOR="/no/editor", code=1)


def test_the_edited_text_is_kept_after_a_concurrent_change(ctl: Ctl) -> None:
    ctl("put", "/e", "old")
    other = f"{sys.executable} -m etcdpy.cli.etcdctl put /e other"
    error = ctl(
        "edit", "/e", EDITOR=f"sh -c 'echo mine >$0; {other}'", PYTHONPATH=os.getcwd(), code=1
    )
    assert "/e was modified concurrently" in error
    path = Path(error.partition("kept in ")[2].partition("\n")[0])
    assert path.read_text() == "mine\n"
    path.unlink()
    path.parent.rmdir()
    assert ctl("get", "/e") == "/e\nother\n"


def test_a_deletion_can_be_previewed_and_backed_up(ctl: Ctl, tmp_path: Path) -> None:
    for key in ("/d/1", "/d/2", "/e"):
        ctl("put", key, "v")
    assert ctl("del", "--prefix", "/d/", "--dry-run") == "- /d/1\n- /d/2\n2 to remove\n"
    planned = json.loads(ctl("del", "--prefix", "/d/", "--dry-run", "-w", "json"))
    assert planned == [{"key": "/d/1"}, {"key": "/d/2"}]
    ctl("del", "/d/1", "--dry-run", "-w", "table", code=4)
    assert ctl("del", "--prefix", "/d/", "--backup", "b.yml") == "2\n"
    assert (tmp_path / "b.yml").stat().st_mode & 0o777 == 0o600
    assert ctl("import", "b.yml", "--prune").startswith("2 added")
    assert "nothing was deleted" in ctl("del", "/d/1", "--backup", "b.yml", code=1)
    assert ctl("get", "/d/1") == "/d/1\nv\n"
    text = b"\ndel --dry-run /d/1\n\n\n"  # where it would have no effect
    assert "invalid txn request" in ctl("txn", stdin=text, code=3)


@pytest.mark.slow
def test_a_large_deletion_needs_confirmation_only_on_a_terminal(ctl: Ctl, member: Member) -> None:
    keys = {f"/q/{number:03}": "" for number in range(101)}
    text = json.dumps({"keys": keys}).encode()
    args = ("del", "--prefix", "/q/")
    variables = {"ETCDCTL_ENDPOINTS": member.client_url}
    ctl("import", "-", stdin=text)
    code, shown = run_on_terminal(args, variables, b"n\n")
    assert (code, "This deletes 101 keys" in shown, "nothing was deleted" in shown) == (
        1,
        True,
        True,
    )
    assert run_on_terminal(args, variables, b"y\n")[1].endswith("\n101\n")
    ctl("import", "-", stdin=text)
    assert run_on_terminal([*args, "--yes"], variables) == (0, "101\n")
    ctl("import", "-", stdin=text)
    assert ctl(*args) == "101\n"


@pytest.mark.slow
def test_a_key_that_exists_only_in_v2_gets_a_hint_on_a_terminal(ctl: Ctl, member: Member) -> None:
    with member.connect() as connection:
        connection.request("PUT", "/v2/keys/old", "value=1")
    code, shown = run_on_terminal(["get", "/old"], {"ETCDCTL_ENDPOINTS": member.client_url})
    assert (code, "/old exists only in the v2 store" in shown) == (0, True)
    assert ctl("get", "/old") == ""
    variables = {"ETCDCTL_ENDPOINTS": member.client_url}
    hint = "etcdctl: /old exists only in the v2 store: set ETCDCTL_API=2 and use rm to delete it"
    assert run_on_terminal(["del", "/old"], variables) == (0, f"0\n{hint}\n")
    assert run(["del", "/old"], variables, b"", "/") == (0, b"0\n", b"")
    ctl("put", "/old", "2")
    assert run_on_terminal(["del", "/old"], variables) == (0, "1\n")


@pytest.mark.slow
def test_ls_hints_at_a_v2_directory(ctl: Ctl, member: Member) -> None:
    with member.connect() as connection:
        connection.request("PUT", "/v2/keys/legacy/a", "value=1")
    variables = {"ETCDCTL_ENDPOINTS": member.client_url}
    code, shown = run_on_terminal(["ls", "/legacy"], variables)
    assert (code, "/legacy exists only in the v2 store" in shown) == (0, True)
    assert run_on_terminal(["ls", "/nowhere"], variables) == (0, "")
    for words in (["/legacy"], ["-r", "/legacy/"], ["/"], []):
        code, out, err = run(["ls", *words], variables, b"", "/")
        assert (code, out, b"only in the v2 store" in err) == (0, b"", True), words
    ctl("put", "/legacy/b", "2")
    assert run_on_terminal(["ls", "/legacy"], variables) == (0, "/legacy/b\n")


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("condition", ["", 'version("a") = "0"\r\n'])
def test_a_transaction_is_read_in_common_encodings(condition: str, encoding: str, ctl: Ctl) -> None:
    text = f"\ufeff{condition}\r\nput a ü\r\nget a\r\n\r\n\r\n"
    assert "end each of the three parts" in ctl("txn", stdin=text[:-4].encode(encoding), code=3)
    assert ctl("txn", stdin=text.encode(encoding)) == "SUCCESS\n\nOK\n\na\nü\n"


def test_a_flag_overrides_its_variable(ctl: Ctl, member: Member) -> None:
    args = ("put", "a", "1", "--endpoints", member.client_url, "-w", "simple")
    nobody = f"127.0.0.1:{free_port()}"
    assert ctl(*args, ETCDCTL_ENDPOINTS=nobody, ETCDCTL_WRITE_OUT="json") == "OK\n"


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_contexts_are_read_in_common_encodings(encoding: str, ctl: Ctl, tmp_path: Path) -> None:
    (tmp_path / "etcdctl").mkdir()
    (tmp_path / "etcdctl" / "contexts.yml").write_text("a:\r\n  write-out: json\r\n", encoding)
    assert "header" in json.loads(ctl("get", "k", "--context=a", XDG_CONFIG_HOME=str(tmp_path)))


def test_a_transaction_may_lack_only_its_last_blank_line(ctl: Ctl) -> None:
    assert ctl("txn", stdin=b"\nput a 1\n\n") == "SUCCESS\n\nOK\n"
    assert ctl("txn", stdin=b'val("a") = "2"\n\nput a 3\n\nget a\n') == "FAILURE\n\na\n1\n"
    assert "ended in the success requests" in ctl("txn", stdin=b"\nput a 2\n", code=3)
    assert "ended in the failure requests" in ctl("txn", stdin=b"\n\nput a trunc", code=3)


@pytest.mark.parametrize(
    ("setting", "value"),
    [("write-out", "xml"), ("cacert", "no.pem"), ("cacert", "~nobody9/a"), ("endpoints", '""')],
)
def test_an_error_in_a_context_names_the_file_and_the_value(
    setting: str, value: str, ctl: Ctl, tmp_path: Path
) -> None:
    path = tmp_path / "etcdctl" / "contexts.yml"
    path.parent.mkdir()
    path.write_text(f"a:\n  {setting}: {value}\n")
    error = ctl("get", "k", "--context=a", XDG_CONFIG_HOME=str(tmp_path), code=128)
    assert f"{path}: a: {setting}: " in error
    assert value in error


def test_stray_characters_in_variables_are_reported_without_secrets(ctl: Ctl) -> None:
    variables = {
        "ETCDCTL_PASSWORD": "hunter2 ",
        "ETCDCTL_PASWORD": "hunter2",
        "ETCDCTL_WRITE_OUT": "json # a",
    }
    error = ctl("get", "k", code=4, **variables)
    assert "ETCDCTL_PASSWORD begins or ends with" in error
    assert "ETCDCTL_WRITE_OUT contains what looks like a comment" in error
    assert "hunter2" not in error


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("keys:\n\t/a: b\n", "line 2: invalid YAML: the line is indented with a tab"),
        ("```yaml\nkeys: {}\n```\n", "line 1: invalid YAML: remove the Markdown fence"),
        (
            "keys:\n  /a:\xa0b\n  /c: d\n",
            "line 3: invalid YAML: replace the no-break space",
        ),
    ],
)
def test_a_yaml_error_names_characters_added_by_copy_and_paste(text: str, cause: str) -> None:
    with pytest.raises(DocumentError, match=cause):
        read_tree(text.encode())
