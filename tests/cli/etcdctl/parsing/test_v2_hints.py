"""The command that is suggested for a v2 command does what that one does, and no more."""

import gc
import json
import shlex
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpy.cli.etcdctl.v2.command_table import COMMANDS as V2_COMMANDS
from etcdpy.cli.etcdctl.v2.etcdctl import main as v2_main
from tests.cli.etcdctl.cluster import LEAVES_SOCKETS, Etcdctl, started
from tests.cli.etcdctl.in_process import run
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, wait_until

pytestmark = LEAVES_SOCKETS

KEYS = {"/app/a": "old", "/app/sub/b": "old", "/application": "old", "/key": "old"}
#: v2 commands, each with the key that it is about. The value is always `new`.
WRITES = [
    *(f"{name} {key} new" for name in ("set", "mk", "update") for key in ("/key", "/none")),
    *(f"{name} --ttl 600 {key} new" for name in ("set", "mk", "update") for key in ("/key", "/no")),
    *(f"{name} {key}" for name in ("rm", "rmdir", "rm --dir") for key in ("/key", "/app")),
    *(f"rm {flag} /app" for flag in ("--recursive", "-r", "--recursive=false")),
    *(f"set --swap-with-value={value} /key new" for value in ("old", "other")),
    *(f"rm -with-value={value} /key" for value in ("old", "other")),
    "set --swap-with-index=999999 /key new",
    "set --swap-with-value=old --swap-with-index=999999 /key new",
    "rm --with-index=999999 /key",
    "rm -r --with-value=old /app",
]


@pytest.fixture(scope="module")
def ctl(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Etcdctl]:
    yield from started(Kind.ETCDPY, tmp_path_factory)
    gc.collect()  # or a later test is blamed for the sockets that the commands left open


def hint_for(args: str) -> tuple[str, str]:
    """Return the text of the hint, and its shell command if it has one."""
    code, _, err = run(args.split(), {}, b"", "/")
    text, example = err.decode().splitlines()[:2]
    assert code != 0
    assert "belongs to the v2 API" in text
    return text, example.strip() if example.startswith("    ") else ""


def follow(ctl: Etcdctl, example: str, **values: str) -> str:
    """Run a suggested command with its placeholders filled in."""
    for name, value in values.items():
        example = example.replace(name, value)
    source, _, command = example.rpartition(" | ")
    stdin = subprocess.check_output(["sh", "-c", source]) if source else b""
    program, *args = shlex.split(command)
    code, out, err = run(args, {"ETCDCTL_ENDPOINTS": ctl.member.client_url}, stdin, "/")
    assert (program, code) == ("etcdctl", 0), err
    return out.decode()


def fill(ctl: Etcdctl) -> None:
    """Give both APIs the same keys, and no others."""
    with ctl.member.connect() as connection:
        for key in ("/app", "/application", "/key", "/no", "/none"):
            connection.request("DELETE", f"/v2/keys{key}?recursive=true")
        for key, value in KEYS.items():
            connection.request("PUT", f"/v2/keys{key}?value={value}")
    follow(ctl, "etcdctl del --prefix ''")
    follow(ctl, f"echo '{json.dumps({'keys': KEYS})}' | etcdctl import -")


def v2_state(ctl: Etcdctl) -> dict[str, tuple[str, bool]]:
    """Return each key's value, and whether it expires."""
    found = {}
    nodes = [ctl.member.request("GET", "/v2/keys/?recursive=true").json()["node"]]
    for node in nodes:
        nodes += node.get("nodes", [])
        if not node.get("dir"):
            found[node["key"]] = (node["value"], "ttl" in node)
    return found


def v3_state(ctl: Etcdctl) -> dict[str, tuple[str, bool]]:
    kvs = json.loads(follow(ctl, "etcdctl get --prefix '' -w text-json"))["kvs"]
    return {kv["key"]: (kv["value"], "lease" in kv) for kv in kvs}


@pytest.mark.slow
@pytest.mark.parametrize("typed", WRITES)
def test_the_suggested_command_leaves_the_same_keys(ctl: Etcdctl, typed: str) -> None:
    fill(ctl)
    run(["--endpoints", ctl.member.client_url, *typed.split()], {}, b"", "/", v2_main)
    key = next(word for word in typed.split() if word.startswith("/"))
    example = hint_for(typed)[1]
    lease = follow(ctl, "etcdctl lease grant 600").split()[1] if "LEASE" in example else ""
    old = "other" if "=other" in typed else "old"
    values = {"OLD": old, "REVISION": "999999", "SECONDS": "600", "LEASE": lease}
    follow(ctl, example, KEY=key, DIRECTORY=key, VALUE="new", **values)
    assert v3_state(ctl) == v2_state(ctl)


def test_the_suggested_revision_comparison_can_succeed(ctl: Etcdctl) -> None:
    revision = ctl.json("put", "/key", "old", "-w", "json")["header"]["revision"]
    example = hint_for("set --swap-with-index=4 /key new")[1]
    assert follow(ctl, example, KEY="/key", VALUE="new", REVISION=str(revision)).startswith("SUCC")


@pytest.mark.parametrize("typed", ["mkdir /a", "setdir /a", "updatedir /a", "mk --in-order /a v"])
def test_no_command_is_suggested_where_v3_has_no_equivalent(typed: str) -> None:
    text, example = hint_for(typed)
    assert (example, "put" in text) == ("", False)


def test_the_hint_for_recursive_spares_the_siblings_of_a_directory(ctl: Etcdctl) -> None:
    fill(ctl)
    flag = hint_for("del --recursive /app")[0].partition("in v3: ")[2].partition(";")[0]
    follow(ctl, f"etcdctl del {flag}", DIRECTORY="/app")
    assert list(v3_state(ctl)) == ["/application", "/key"]


def test_no_flag_is_suggested_that_the_command_lacks() -> None:
    assert b"v2 API" not in run(["put", "--recursive", "a", "b"], {}, b"", "/")[2]


def test_the_hints_for_health_and_backup_run(ctl: Etcdctl, tmp_path: Path) -> None:
    follow(ctl, hint_for("cluster-health")[1])
    text, example = hint_for("backup")
    assert "snapshot save" in text
    follow(ctl, example, FILE=str(tmp_path / "backup"))
    assert (tmp_path / "backup").stat().st_size


@pytest.mark.parametrize(("typed", "key"), [("exec-watch", "/app"), ("exec-watch -r", "/app/a")])
def test_the_suggested_watch_ignores_siblings(
    ctl: Etcdctl, tmp_path: Path, typed: str, key: str
) -> None:
    example = hint_for(typed)[1].replace("KEY", "/app").replace("DIRECTORY", "/app")
    _, *args = example.replace("COMMAND", "true").split()
    command = [
        sys.executable,
        "-m",
        "etcdpy.cli.etcdctl",
        "--endpoints",
        ctl.member.client_url,
        *args,
    ]
    output = tmp_path / "output"

    def has_fired() -> bool:
        for one in ("/application", key):
            follow(ctl, f"etcdctl put {one} v")
        return output.read_text().count("PUT") >= 2

    with output.open("w") as file, subprocess.Popen(command, stdout=file) as process:
        try:
            wait_until(has_fired, DEADLINE_S, "the watch reports two events")
        finally:
            process.kill()
    assert "/application" not in output.read_text()


def test_every_v2_command_that_v3_lacks_has_a_hint() -> None:
    for name in {command.name.split()[0] for command in V2_COMMANDS}:
        err = run([name, "--help"], {}, b"", "/")[2]
        assert (b"unknown command" in err) == (b"belongs to the v2 API" in err), name


def test_a_v2_command_is_not_treated_as_a_typo() -> None:
    assert b"Did you mean" not in run(["set", "/a", "b"], {}, b"", "/")[2]
    assert b"Did you mean" in run(["gte", "/a"], {}, b"", "/")[2]


@pytest.mark.parametrize(
    ("word", "hint"),
    [
        ("put", "put belongs to the v3 API (ETCDCTL_API=3); in v2: set"),
        ("del", "del belongs to the v3 API (ETCDCTL_API=3); in v2: rm"),
        ("lease", "lease belongs to the v3 API (ETCDCTL_API=3)"),
    ],
)
def test_a_v3_command_in_v2_names_its_api(word: str, hint: str) -> None:
    code, out, err = run([word, "/a"], {}, b"", "/", v2_main)
    assert (code, out) == (3, b"")
    assert err.decode().splitlines() == [f"No help topic for '{word}'", f"etcdctl: {hint}"]
