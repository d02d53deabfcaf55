"""`restore` brings v2 keys and directories back from a continuous backup."""

import json
import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from etcdpy.cli.etcdctl.v2 import restoring
from etcdpy.cli.etcdctl.v2.etcdctl import main
from tests.cli.etcdctl.backups import after_the_diff, save
from tests.cli.etcdctl.cluster import KINDS, LEAVES_SOCKETS, Etcdctl
from tests.cli.etcdctl.in_process import run
from tests.cli.etcdctl.v2.our_etcdctl import OurCtl
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until
from tests.server.backup.shipping.helpers import QUICK

pytestmark = [pytest.mark.slow, *LEAVES_SOCKETS]


def test_a_directory_is_restored_with_its_hidden_keys_and_ttls(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    backup = tmp_path / "backup"
    key = tmp_path / "key"
    key.write_text("k" * 32)
    flags = (f"--backup-url={backup}", f"--backup-key-file={key}")
    with Member(Kind.ETCDPY, tmp_path / "member", *flags) as member:

        def attempt(*words: str) -> tuple[int, str]:
            code, out, err = run(["--endpoints", member.client_url, *words], {}, b"", "/", main)
            return code, (out + err).decode(errors="replace")

        def ctl(*words: str, code: int = 0) -> str:
            ended, shown = attempt(*words)
            assert ended == code, shown
            return shown

        def ttl_of(path: str) -> int:
            return json.loads(ctl("-o", "json", "ls", path))["node"].get("ttl", 0)

        member.constants = QUICK
        member.start().wait_for_log("shipped a checkpoint")
        ctl("mkdir", "/app/empty")
        ctl("mkdir", "/app/session", "--ttl=100")
        for name in ("_hidden", "changed", "dir/key", "file", "raced", "session/key", "?a b%"):
            ctl("set", f"/app/{name}", "old")
        ctl("set", "/app/binary", "\udcff\udcfe")
        ctl("set", "/app/lock", "old", "--ttl=9000")
        revision = Etcdctl(member).json("put", "mark", "", "-w", "json")["header"]["revision"]
        ctl("rm", "--recursive", "/app")
        last = member.request("GET", "/v2/keys/?quorum=true").headers["x-raft-index"]
        for name in ("changed", "dir", "file/key", "later"):
            ctl("set", f"/app/{name}", "new")
        words = ("restore", "/app", "--from", str(backup), flags[1], f"--rev={revision}")
        wait_until(lambda: attempt(*words, "--dry-run")[0] == 0, DEADLINE_S, "the shipped revision")

        # The session's TTL passes, and the lock's does not.
        clock = SimpleNamespace(time_ns=lambda: time.time_ns() + 1000 * 10**9)
        with monkeypatch.context() as patch:
            patch.setattr(restoring, "time", clock)
            after_the_diff(patch, lambda: ctl("set", "/app/raced", "theirs"))
            lines = ctl(*words, code=1).splitlines()
        skipped = {line[2:].partition(": ")[0] for line in lines if line.startswith("! ")}
        names = ("changed", "dir/", "dir/key", "file", "raced", "session/", "session/key")
        assert skipped == {f"/app/{name}" for name in names}
        assert "5 added, 0 changed, 1 unchanged, 7 skipped" in lines
        assert 7000 < ttl_of("/app/lock") <= 8001
        assert (ttl_of("/app/?a b%"), ctl("ls", "/app/empty")) == (0, "")
        values = [ctl("get", f"/app/{name}") for name in ("_hidden", "changed", "raced", "later")]
        assert values == ["old\n", "new\n", "theirs\n", "new\n"]

        assert "2 added" in ctl("restore", "/app/session/key", *words[2:])
        assert 0 < ttl_of("/app/session") <= 101
        assert "0 to add, 0 to change, 8 unchanged, 5 skipped" in ctl(*words, code=1)
        # The clock has shortened the TTL of the lock, which --overwrite repairs.
        assert "0 added, 3 changed, 7 unchanged, 3 skipped" in ctl(*words, "--overwrite", code=1)
        assert ctl("get", "/app/changed") == "old\n"

        # The directory was removed after the mark, with any number of SYNCs in between.
        index = int(ctl(*words, "--dry-run").partition("(log index ")[2].partition(")")[0])
        ctl("rm", "/app/_hidden")
        undo = (*words[:-1], f"--deleted={index + 1}..{last}")
        wait_until(
            lambda: "_hidden: skipped" in ctl(*undo, "--dry-run"), DEADLINE_S, "the later deletion"
        )
        assert "1 added" in ctl(*undo, "--overwrite", code=1)  # /app/dir is a key now

        assert "nothing was overwritten" in ctl(*words[:-1], f"--overwritten={index + 1}", code=1)
        assert "other" in ctl(*words, "--timeline=other", code=1)


@pytest.mark.parametrize(
    ("words", "error"),
    [
        (["/app", "--rev=2", "--all"], "--all needs"),
        (["/app", "--rev=2", "--index=3", "--time=14:02"], "only one of"),
        (["/app", "--index=3", "--log-index=3", "--yes"], "only one of"),
        ([], "key required"),
    ],
)
def test_arguments_that_do_not_fit_together_are_rejected(words, error, tmp_path):
    with Member(Kind.ETCDPY, tmp_path / "member") as member:
        words = ["--endpoints", member.start().client_url, "restore", *words, f"--from={tmp_path}"]
        code, out, err = run(words, {}, b"", "/", main)
    assert (code, error in (out + err).decode()) == (128, True)


@pytest.mark.soak
@pytest.mark.parametrize("kind", KINDS)
def test_a_snapshot_file_is_restored_into_another_cluster(kind: Kind, tmp_path: Path) -> None:
    with (
        Member(Kind.ETCDPY, tmp_path / "source") as source,
        Member(kind, tmp_path / "target") as target,
    ):
        OurCtl(source.start()).run("set", "/a/_b/c", "old", "--ttl=9000")
        OurCtl(source).run("set", "/a/d", "old")
        OurCtl(source).run("set", "/e/f", "old")
        ctl = OurCtl(target.start())
        file = save(Etcdctl(source), tmp_path)
        ctl.run("set", "/a/d", "new")
        ctl.run("set", "/e", "a key")
        for totals in ("2 added, 1 changed, 1 unchanged", "0 to change, 4 unchanged"):
            assert (
                f"{totals}, 2 skipped" in ctl.run("restore", "/", "--from", file, "--overwrite").out
            )
        assert [ctl.run("get", key).out for key in ("/a/_b/c", "/a/d")] == ["old\n", "old\n"]
