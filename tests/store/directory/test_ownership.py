"""A member that may not access its files names their owner and the remedy, and changes nothing."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, ServerError
from tests.store.saved import SNAPSHOTS, Saved, check_data, etcdpy, failed_start

OTHER_ID = 54321
IS_ROOT = os.geteuid() == 0
needs_root = pytest.mark.skipif(not IS_ROOT, reason="only root can change a file's owner")
pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(IS_ROOT and not shutil.which("setpriv"), reason="needs setpriv"),
]


class Unprivileged(Member):
    """A member to which permissions apply even if the tests run as root."""

    def arguments(self) -> list[str]:
        return [*(["setpriv", "--bounding-set=-all"] if IS_ROOT else []), *super().arguments()]


def apply_remedy(member: Member) -> None:
    command = member.log_text().rpartition(" run: ")[2].splitlines()[0]
    assert command.startswith(("chown -R ", "chmod -R ")), member.log_tail()
    subprocess.run(["sh", "-c", command], check=True, timeout=DEADLINE_S)


@needs_root
def test_the_error_names_the_owner_and_the_remedy(saved: Saved, tmp_path: Path) -> None:
    path = shutil.copytree(saved.data_dir, tmp_path / "my data")
    for one in (path, *path.rglob("*")):
        os.chown(one, OTHER_ID, OTHER_ID)
    with Unprivileged(Kind.ETCDPY, tmp_path, data_dir=path) as member:
        assert f"{path} belongs to user {OTHER_ID}" in failed_start(member)
        apply_remedy(member)
        check_data(member.start())


def test_a_read_only_copy_is_made_writable(saved: Saved, tmp_path: Path) -> None:
    for one in shutil.copytree(saved.data_dir, tmp_path / "data").glob("member/*/*.snapshot"):
        one.chmod(0o444)
    with Unprivileged(Kind.ETCDPY, tmp_path) as member:
        assert "has mode -r--r--r--" in failed_start(member)
        assert list(tmp_path.rglob("*.broken")) == []
        apply_remedy(member)
        check_data(member.start())


def test_the_remedy_never_changes_a_directory_above_the_data(tmp_path: Path) -> None:
    (tmp_path / "lib").mkdir(0o555)
    with Unprivileged(Kind.ETCDPY, tmp_path, data_dir=tmp_path / "lib/data") as member:
        log = failed_start(member)
    assert f"{tmp_path}/lib belongs to" in log
    assert " -R " not in log


@needs_root
@pytest.mark.parametrize("command", ["snapshot restore", "import", "restore"])
def test_a_restore_as_root_warns_in_another_users_directory(
    saved: Saved, tmp_path: Path, command: str
) -> None:
    source = saved.backup if command == "restore" else saved.snapshot
    assert "chown" not in etcdpy(tmp_path, *command.split(), source, "--data-dir=own")
    (tmp_path / "state").mkdir()
    os.chown(tmp_path / "state", OTHER_ID, OTHER_ID)
    output = etcdpy(tmp_path, *command.split(), source, "--data-dir=state/data")
    assert f"chown -R {OTHER_ID}:{OTHER_ID} {tmp_path}/state/data" in output


@needs_root
@pytest.mark.soak
@pytest.mark.parametrize("mode", [0o700, 0o755])
def test_no_single_owner_is_mistaken_for_damage(saved: Saved, tmp_path: Path, mode: int) -> None:
    names = [
        one.relative_to(saved.data_dir) for one in (saved.data_dir, *saved.data_dir.rglob("*"))
    ]
    for number, name in enumerate(names):
        path = shutil.copytree(saved.data_dir, tmp_path / str(number) / "data")
        os.chown(path / name, OTHER_ID, OTHER_ID)
        (path / name).chmod(mode)
        with Unprivileged(Kind.ETCDPY, path.parent, SNAPSHOTS) as member:
            try:
                check_data(member.start())
            except ServerError:
                assert f"{path / name} belongs to user {OTHER_ID}" in member.log_text(), (
                    member.log_tail(4)
                )
                apply_remedy(member)
                check_data(member.start())
        assert list(path.rglob("*.broken")) == [], name
