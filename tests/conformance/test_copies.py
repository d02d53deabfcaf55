"""The procedures in docs/backup.md and docs/migrating.md: copying a directory, and v2 keys."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest

from tests.harness.originals import find_original
from tests.harness.process import ROOT, Kind, Launcher, Member
from tests.harness.reference import Trait, lacks

pytest_plugins = ("tests.harness.plugin",)
pytestmark = pytest.mark.etcd_3_4

BACKUP = ROOT / "docs" / "backup.md"
MIGRATING = ROOT / "docs" / "migrating.md"
DEADLINE_S = 30


@pytest.fixture
def script(tmp_path: Path) -> Path:
    """The script as the page shows it."""
    found = re.search(r'^```python\n("""move\.py .*?)^```', MIGRATING.read_text(), re.M | re.S)
    assert found is not None
    path = tmp_path / "move.py"
    path.write_text(found[1])
    return path


def move(script: Path, *words: str) -> str:
    """Run the script; return what it said."""
    command = [sys.executable, str(script), *words]
    done = subprocess.run(command, check=False, capture_output=True, text=True, timeout=DEADLINE_S)
    assert (done.returncode != 0) == bool(done.stderr)
    return done.stderr


def put(member: Member, key: str, **form: str) -> None:
    assert member.request("PUT", f"/v2/keys/{quote(key)}", form).status in (200, 201)


def delete(member: Member, key: str) -> None:
    assert member.request("DELETE", f"/v2/keys/{key}?recursive=true").status == 200


def contents(member: Member, path: str = "") -> Any:
    """Return the keys as anybody sees them: by path their value, and whether they expire."""

    def walk(node: dict[str, Any]) -> dict[str, Any]:
        found = {node.get("key", "/"): (node.get("value"), "ttl" in node)}
        for child in node.get("nodes", ()):
            found |= walk(child)
        return found

    return walk(member.request("GET", f"/v2/keys/{path}?recursive=true").json()["node"])


def test_keys_are_copied_again_and_again(launch: Launcher, script: Path, tmp_path: Path) -> None:
    old = launch().start()
    new = Member(Kind.ETCDPY, tmp_path / "new")
    with new:
        new.start()
        for key in ("same", "changed", "removed", "a b/ü?", "turns", "expires", "stays"):
            put(old, key, value=f"{key}\n")
        put(old, "expires", value="soon", ttl="500")
        put(old, "empty", dir="true")
        put(old, "leased", dir="true", ttl="500")
        put(old, "leased/below", value="")
        put(old, "removed-dir/below", value="1")
        put(old, "turns-too/below", value="1")
        put(old, "_hidden/_key", value="1")
        words = (old.client_url, new.client_url, "/_hidden", "/_hidden/_key")
        assert move(script, *words) == ""
        assert contents(new) == contents(old)
        before = new.request("GET", "/v2/keys/same").json()

        put(old, "changed", value="2")
        put(old, "expires", value="soon")
        put(old, "stays", value="500", ttl="500")
        if old.kind is Kind.ETCDPY or not lacks(Trait.DIRECTORY_UPDATES):
            put(old, "leased", dir="true", prevExist="true")
        put(old, "new/below", value="1")
        put(old, "_hidden/_key", value="2")
        for key in ("removed", "removed-dir", "turns", "turns-too"):
            delete(old, key)
        put(old, "turns/into/a", dir="true")
        put(old, "turns-too", value="a file")
        for _ in range(2):
            assert move(script, *words) == ""
            assert contents(new) == contents(old)
            assert contents(new, "_hidden/_key") == {"/_hidden/_key": ("2", False)}
        assert new.request("GET", "/v2/keys/same").json() == before, "it was not written again"

        delete(old, "_hidden")
        assert move(script, *words) == ""
        assert new.request("GET", "/v2/keys/_hidden").status == 404


def test_a_copy_that_cannot_be_made_names_key_and_cause(
    launch_etcdpy: Launcher, script: Path
) -> None:
    old, new = launch_etcdpy().start(), launch_etcdpy("--quota-keys", "1").start()
    put(new, "kept", value="1")
    swapped = move(script, old.client_url, new.client_url)
    assert swapped == f"{old.client_url} has no keys: nothing was changed\n"
    put(old, "kept", value="1")
    put(old, "two many", value="1")
    said = move(script, old.client_url, new.client_url)
    assert said.startswith(f"PUT {new.client_url}/v2/keys/two%20many: HTTP Error 403: Forbidden {{")
    assert '"message":"Quota exceeded"' in said
    old.kill()
    assert "Connection refused" in move(script, old.client_url, new.client_url)
    assert contents(new) == {"/": (None, False), "/kept": ("1", False)}


def test_a_copy_of_the_directory_is_a_backup(launch_etcdpy: Launcher, tmp_path: Path) -> None:
    member = launch_etcdpy().start()
    put(member, "a", value="1")
    member.stop()
    copy = tmp_path / "copy"
    subprocess.run(["cp", "-a", member.data_dir, copy], check=True)
    member.start()
    put(member, "a", value="2")
    member.stop()
    shutil.rmtree(member.data_dir)
    copy.rename(member.data_dir)
    member.start()
    assert contents(member)["/a"] == ("1", False)


@pytest.mark.skipif(find_original("etcdctl") is None, reason="etcdctl is not on PATH")
def test_etcdctl_backup_fails_as_the_page_says(launch_etcdpy: Launcher, tmp_path: Path) -> None:
    member = launch_etcdpy().start()
    member.stop()
    words = ["--data-dir", str(member.data_dir), "--backup-dir", str(tmp_path / "backup")]
    done = subprocess.run(
        [find_original("etcdctl"), "backup", *words],
        check=False,
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        env={"ETCDCTL_API": "2", "PATH": os.environ["PATH"]},
    )
    assert done.returncode != 0
    text = "member/snap: no such file or directory"
    assert text in done.stderr
    assert text in BACKUP.read_text()
