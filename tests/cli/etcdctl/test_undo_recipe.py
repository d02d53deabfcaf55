"""The manual's recipe undoes a deletion. `tests/acceptance` also runs it under Kubernetes."""

from pathlib import Path

import pytest

from tests.cli.etcdctl.cluster import LEAVES_SOCKETS, Etcdctl
from tests.cli.etcdctl.undo_recipe import PREFIX, Operator
from tests.harness.process import Kind, Member

pytestmark = LEAVES_SOCKETS


@pytest.mark.soak
def test_three_commands_undo_a_deletion(tmp_path: Path) -> None:
    with Member(Kind.ETCDPY, tmp_path / "member", f"--backup-url={tmp_path}/backups") as member:
        member.start().wait_for_log("shipped a checkpoint")
        ctl, operator = (
            Etcdctl(member),
            Operator(tmp_path, {"ETCDCTL_ENDPOINTS": member.client_url}),
        )
        for number in range(12):
            ctl("put", f"{PREFIX}item-{number:02}", f"value {number}")
        before = ctl("get", "--prefix", PREFIX)
        revision = operator.delete_prefix()
        ctl("put", f"{PREFIX}later", "kept")
        operator.compact()
        operator.undo(client="127.0.0.1", count=12, revision=revision)
        assert ctl("get", "--prefix", PREFIX) == f"{before}{PREFIX}later\nkept\n"
