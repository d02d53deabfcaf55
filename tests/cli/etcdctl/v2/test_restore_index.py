"""`restore --index` takes the `modifiedIndex` that curl shows."""

from pathlib import Path

import pytest

from tests.cli.etcdctl.backups import save
from tests.cli.etcdctl.cluster import LEAVES_SOCKETS, Etcdctl
from tests.cli.etcdctl.v2.our_etcdctl import OurCtl
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until
from tests.server.backup.shipping.helpers import QUICK

pytestmark = [pytest.mark.slow, *LEAVES_SOCKETS]


def test_that_version_is_restored_or_the_command_fails(tmp_path: Path) -> None:
    backup = tmp_path / "backup"
    with Member(Kind.ETCDPY, tmp_path / "member", f"--backup-url={backup}") as member:
        member.constants = QUICK
        member.start().wait_for_log("shipped a checkpoint")
        ctl = OurCtl(member)

        def put(key: str, value: str) -> int:
            Etcdctl(member)("put", "v3", "advances only the log index")
            response = member.request("PUT", f"/v2/keys{key}", {"value": value})
            return response.json()["node"]["modifiedIndex"]

        def restore(key: str, index: int, *flags: str, source: object = backup) -> int:
            return ctl.run("restore", key, f"--from={source}", f"--index={index}", *flags).code

        indexes = {value: put("/db/port", value) for value in ("1", "2", "3")}
        other = put("/db/host", "a")
        snapshot = save(Etcdctl(member), tmp_path)
        last = put("/end", "")
        wait_until(lambda: restore("/end", last) == 0, DEADLINE_S, "the shipped writes")
        for value in ("3", "1", "2"):
            assert restore("/db/port", indexes[value], "--overwrite") == 0
            assert ctl.run("get", "/db/port").out == f"{value}\n"

        assert restore("/db/port", indexes["1"]) == 1  # it differs, and --overwrite is missing
        assert restore("/db/port", other, "--overwrite") == 1
        assert restore("/db/port", 10**6, "--overwrite") == 1
        assert restore("/db", indexes["1"], "--overwrite") == 1
        assert restore("/db/port", indexes["1"], "--overwrite", source=snapshot) == 1
        assert ctl.run("get", "/db/port").out == "2\n"
        assert restore("/db/port", indexes["3"], "--overwrite", source=snapshot) == 0
        assert ctl.run("get", "/db/port").out == "3\n"
