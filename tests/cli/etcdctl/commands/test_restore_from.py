"""`restore --from` brings v3 keys back into a running cluster, and overwrites nothing unseen."""

import os
import pty
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpy.cli.etcdctl.commands.edit import restore_report, restore_v3
from etcdpy.cli.etcdctl.errors import CallError
from tests.cli.etcdctl.backups import after_the_diff, save
from tests.cli.etcdctl.cluster import KINDS, LEAVES_SOCKETS, Etcdctl
from tests.cli.etcdctl.in_process import run
from tests.cli.etcdctl.running import OURS
from tests.cli.etcdctl.terminal import run_on_terminal
from tests.harness import kubernetes_objects
from tests.harness.deadlines import DEADLINE_S
from tests.harness.kubernetes_objects import ACTIVE, TERMINATING
from tests.harness.process import Kind, Member, wait_until

pytestmark = LEAVES_SOCKETS

LIMITS = ("--max-txn-ops=4", "--max-request-bytes=20000")
LEASE_GONE = "skipped: its lease has expired or was revoked; see --without-lease"


@pytest.fixture(scope="module", params=KINDS)
def ctl(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Etcdctl]:
    with Member(request.param, tmp_path_factory.mktemp("member"), *LIMITS) as member:
        yield Etcdctl(member.start())


def put(ctl: Etcdctl, key: str, value: str | bytes, *flags: str) -> None:
    data = value.encode() if isinstance(value, str) else value
    args = ["--endpoints", ctl.member.client_url, "put", key, *flags]
    assert run(args, {}, data, "/")[0] == 0


def stored(ctl: Etcdctl, prefix: str) -> dict[str, tuple[str, bool]]:
    """Return each key's value, and whether it has a lease."""
    kvs = ctl.json("get", "--prefix", prefix, "-w", "text-json").get("kvs", [])
    return {kv["key"]: (kv["value"], "lease" in kv) for kv in kvs}


def test_only_missing_keys_return_unless_overwrite_is_given(ctl: Etcdctl, tmp_path: Path) -> None:
    for key in ("/a/changed", "/a/gone\x1b", "/a/same", "/a0"):
        put(ctl, key, "old\n")
    args = ("restore", "/a/", "--from", save(ctl, tmp_path))
    ctl("del", "/a/gone", "--prefix")
    ctl("del", "/a0")
    put(ctl, "/a/changed", "new\x1b\n")
    put(ctl, "/a/later", "new")

    lines = ctl(*args, "--dry-run").splitlines()
    assert lines[0] == "! /a/changed: skipped: it exists and differs; --overwrite replaces it"
    assert lines[1] == "+ /a/gone\\x1b"
    assert lines[2] == "? /a/later: did not exist then; --prune deletes it"
    assert lines[4:] == ["1 to add, 0 to change, 1 unchanged, 1 skipped"]
    code, out, _ = ctl.run(*args)
    assert code == 1
    assert out.decode().splitlines() == [*lines, "1 added, 0 changed, 1 unchanged, 1 skipped"]
    assert stored(ctl, "/a/")["/a/changed"][0] == "new\x1b\n"

    shown = ctl(*args, "--overwrite")
    assert "    -new\\x1b\n    +old\n" in shown
    assert shown.endswith("0 added, 1 changed, 2 unchanged, 0 skipped\n")
    old = dict.fromkeys(("/a/changed", "/a/gone\x1b", "/a/same"), ("old\n", False))
    assert stored(ctl, "/a") == {**old, "/a/later": ("new", False)}
    assert "no key has this name" in ctl("restore", "/typo/", *args[2:], code=1)


def test_a_key_keeps_its_lease_or_is_skipped(
    ctl: Etcdctl, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    leases = {name: ctl("lease", "grant", "900").split()[1] for name in ("alive", "dead", "dying")}
    for name, lease in leases.items():
        put(ctl, f"/l/{name}", "v", f"--lease={lease}")
    source = save(ctl, tmp_path)
    ctl("del", "/l/", "--prefix")
    ctl("lease", "revoke", leases["dead"])
    after_the_diff(monkeypatch, lambda: ctl("lease", "revoke", leases["dying"]))
    code, out, _ = ctl.run("restore", "/l/", "--from", source)
    shown = out.decode()
    assert code == 1
    assert shown.startswith(f"+ /l/alive\n! /l/dead: {LEASE_GONE}\n+ /l/dying\n")
    assert shown.endswith(f"! /l/dying: {LEASE_GONE}\n1 added, 0 changed, 0 unchanged, 2 skipped\n")
    assert list(stored(ctl, "/l/")) == ["/l/alive"]
    assert "[/l/alive]" in ctl("lease", "timetolive", "--keys", leases["alive"])


def test_a_key_that_got_a_lease_later_loses_it_only_on_request(
    ctl: Etcdctl, tmp_path: Path
) -> None:
    put(ctl, "/since/a", "old")
    args = ("restore", "/since/", "--from", save(ctl, tmp_path), "--overwrite")
    lease = ctl("lease", "grant", "900").split()[1]
    put(ctl, "/since/a", "new", f"--lease={lease}")
    assert "--without-lease" in ctl(*args, code=1)
    assert stored(ctl, "/since/") == {"/since/a": ("new", True)}
    ctl(*args, "--without-lease")
    assert stored(ctl, "/since/") == {"/since/a": ("old", False)}


def test_a_write_after_the_diff_is_never_overwritten(
    ctl: Etcdctl, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in "abcd":
        put(ctl, f"/c/{name}", "old")
    source = save(ctl, tmp_path)
    ctl("del", "/c/a", "/c/c")
    put(ctl, "/c/c", "new")
    after_the_diff(monkeypatch, lambda: [put(ctl, f"/c/{name}", "theirs") for name in "acd"])
    code, out, err = ctl.run("restore", "/c/", "--from", source, "--overwrite")
    assert (code, out.count(b"another client has changed it")) == (1, 2)
    assert b"2 keys of the diff were not restored" in err
    values = [value for value, _ in stored(ctl, "/c/").values()]
    assert values == ["theirs", "old", "theirs", "theirs"]


def test_batches_fit_the_limits_and_an_interrupted_restore_can_be_repeated(
    ctl: Etcdctl, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for number in range(14):
        put(ctl, f"/m/{number:02}", "x" * (9000 if number > 9 else 1))
    before = stored(ctl, "/m/")
    args = ("restore", "/m/", "--from", save(ctl, tmp_path))
    ctl("del", "/m/", "--prefix")
    try_batch = restore_v3.try_batch

    def fail_later(client: object, batch: list[restore_v3.Change]) -> list[bytes]:
        if batch[0].key > b"/m/06":
            raise CallError("connection lost", 14)
        return try_batch(client, batch)

    with monkeypatch.context() as patch:
        patch.setattr(restore_v3, "try_batch", fail_later)
        code, out, _ = ctl.run(*args)
    assert (code, out.splitlines()[-1]) == (1, b"7 added, 0 changed, 0 unchanged, 0 skipped")
    code, out, _ = ctl.run(*args, "--max-request-bytes=5000")
    assert (code, out.count(b"it exceeds --max-request-bytes")) == (1, 4)
    assert ctl(*args).endswith("4 added, 0 changed, 10 unchanged, 0 skipped\n")
    assert stored(ctl, "/m/") == before


def test_the_diff_decodes_objects_and_masks_secrets(ctl: Etcdctl, tmp_path: Path) -> None:
    objects = kubernetes_objects.load()
    as_json = '{"kind":"Secret","apiVersion":"v1","data":{"password":"%s"}}'
    for number, password in ((1, "Zmlyc3Q="), (2, "c2Vjb25k")):
        put(ctl, "/k/deployment", objects[f"deployment-{number}"][1])
        put(ctl, "/k/secret", objects[f"secret-{number}"][1])
        put(ctl, "/k/json", as_json % password)
        put(ctl, "/k/secrets/yaml", f"kind: Secret\ndata:\n  password: {password}\n")
        if number == 1:
            source = save(ctl, tmp_path)
    shown = ctl("restore", "/k/", "--from", source, "--overwrite")
    assert (shown.count("+++ source"), "Binary" in shown) == (3, False)
    for password in (*kubernetes_objects.PASSWORDS, "Zmlyc3Q=", "c2Vjb25k"):
        assert os.fsdecode(password) not in shown
    assert ctl.run("get", "/k/secret", "--raw")[1] == objects["secret-1"][1]


@pytest.mark.parametrize(
    ("flags", "code", "error"),
    [
        ("--rev=2 --overwrite", 128, "--overwrite needs --from"),
        ("--from=", 128, "--from is empty"),
        ("--from=x --rev=2 --time=14:02", 128, "only one of"),
        ("--from=x --rev=0", 128, "--rev must be at least 1"),
        ("--from=x --log-index=-1", 128, "--log-index must be at least 1"),
        ("--from=x --deleted=5..4", 128, "--deleted must be"),
        ("--from=x --overwritten=5..4", 128, "--overwritten must be"),
        ("--from=x --overwritten=5 --deleted=5", 128, "only one of"),
        ("--from=x --deleted=5 --prune", 128, "--prune needs a moment"),
        ("--from=x --all", 128, "--all needs"),
        ("--from=x --deleted=5 --rev=4", 128, "only one of"),
        ("--from=x --time=", 128, "--time is empty"),
        ("--from={}/missing", 1, "missing"),
        ("--from={} --backup-key-file={}/no-key --timeline=x", 1, "no-key"),
    ],
)
def test_bad_flags_are_named(
    ctl: Etcdctl, tmp_path: Path, flags: str, code: int, error: str
) -> None:
    assert error in ctl("restore", "/", *flags.replace("{}", str(tmp_path)).split(), code=code)


@pytest.mark.soak
def test_a_terminal_is_asked_and_a_signal_leaves_no_files(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path / "member") as member:
        ctl = Etcdctl(member.start())
        temporary = tmp_path / "tmp"
        temporary.mkdir()
        put(ctl, "/t/key", "v")
        args = ("restore", "/t/", "--from", save(ctl, tmp_path))
        ctl("del", "/t/key")
        variables = {"ETCDCTL_ENDPOINTS": member.client_url, "TMPDIR": str(temporary)}
        code, shown = run_on_terminal(args, variables, b"n\n")
        assert (code, shown.index("+ /t/key") < shown.index("Continue?")) == (1, True)

        ours, theirs = pty.openpty()
        with subprocess.Popen(
            [*OURS, *args], env=os.environ | variables, stdin=theirs, stdout=theirs, stderr=theirs
        ) as process:
            os.close(theirs)
            wait_until(lambda: b"?" in os.read(ours, 65536), DEADLINE_S, "the question")
            process.terminate()
            assert process.wait(DEADLINE_S) == -signal.SIGTERM
        os.close(ours)
        assert (list(temporary.iterdir()), stored(ctl, "/t/")) == ([], {})

        code, shown = run_on_terminal([*args, "--yes"], variables)
        assert (code, "Continue?" in shown, list(stored(ctl, "/t/"))) == (0, False, ["/t/key"])


def test_values_of_one_mebibyte_return(tmp_path: Path) -> None:
    values = {f"/large/{letter}": (letter * (1 << 20), False) for letter in "abc"}
    with Member(Kind.ETCDPY, tmp_path / "member") as member:
        ctl = Etcdctl(member.start())
        for key, (value, _) in values.items():
            put(ctl, key, value)
        snapshot = save(ctl, tmp_path)
        ctl("del", "/large/", "--prefix")
        assert "3 added" in ctl("restore", "/large/", "--from", snapshot)
        assert stored(ctl, "/large/") == values


def test_the_keys_of_a_revoked_lease_return_without_it(ctl: Etcdctl, tmp_path: Path) -> None:
    lease = ctl("lease", "grant", "900").split()[1]
    put(ctl, "/revoked/a", "v", f"--lease={lease}")
    args = ("restore", "/revoked/*", "--from", save(ctl, tmp_path))  # as `top` prints a prefix
    ctl("lease", "revoke", lease)
    assert "--without-lease" in ctl(*args, code=1)
    assert "1 added" in ctl(*args, "--without-lease")
    assert ctl(*args, "--without-lease").endswith("1 unchanged, 0 skipped\n")
    assert stored(ctl, "/revoked/") == {"/revoked/a": ("v", False)}


def test_a_terminating_object_gets_a_warning_with_the_revision_before_it(
    ctl: Etcdctl, tmp_path: Path
) -> None:
    revision = ctl.json("put", "/ns/shop", ACTIVE.decode(), "-w", "json")["header"]["revision"]
    for _ in range(3):
        put(ctl, "/ns/shop", TERMINATING)
    source = save(ctl, tmp_path)
    ctl("del", "/ns/shop")
    for flags in (("--from", source), ("--rev", str(revision + 3))):
        errors = ctl.run("restore", "/ns/", *flags, "--dry-run")[2]
        assert f"--rev {revision} ".encode() in errors


def test_a_terminal_gets_a_summary_and_a_question_before_newer_keys_are_deleted(
    ctl: Etcdctl, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    revision = ctl.json("put", "/q/a/1", "old", "-w", "json")["header"]["revision"]
    for key in ("/q/a/1", "/q/b/1", "/q/b/2"):
        put(ctl, key, "new")
    questions = list[str]()
    args = ("restore", "/q/", f"--rev={revision}", "--prune")
    monkeypatch.setattr(restore_report, "can_confirm", lambda: True)
    monkeypatch.setattr(restore_report, "confirm", questions.append)
    monkeypatch.setattr(restore_report, "LISTED_KEYS_MAX", 2)
    code, out, _ = ctl.run(*args)
    assert (code, len(stored(ctl, "/q/"))) == (1, 3)
    assert (b"    +old\n" in out, b"- /q/b/1\n" in out, b"/q/b/2" in out) == (True, True, False)
    assert b"  - 2 in /q/b/\n" in out
    assert questions == ["This writes 1 keys and deletes 2 newer keys."]
    source = save(ctl, tmp_path)
    assert ctl(*args, "--yes") == "0 added, 1 changed, 2 removed, 0 unchanged\n"
    assert b"/q/b/2" not in ctl.run("restore", "/q/", "--from", source)[1]
    assert "/q/b/2" in ctl("restore", "/q/", "--from", source, "--dry-run")
