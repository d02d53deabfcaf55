"""A configuration file does not make a member start without the data that other settings name."""

from pathlib import Path

import pytest

from tests.harness.process import Kind, Member


class FileMember(Member):
    """A member with a configuration file, which hides its `options` and `variables`."""

    def __init__(self, directory: Path, *options: str, **variables: str) -> None:
        super().__init__(Kind.ETCDPY, directory, *options)
        self.variables = variables
        self.file = directory / "etcd.yml"
        self.configure()

    def configure(self, *lines: str) -> None:
        usual = (
            f"name: {self.name}",
            f"listen-client-urls: {self.client_url}",
            f"advertise-client-urls: {self.client_url}",
            f"listen-peer-urls: {self.peer_url}",
        )
        self.file.write_text("\n".join((*usual, *lines)))

    def arguments(self) -> list[str]:
        return [*self.command(), "--config-file", str(self.file), *self.options]

    def environment(self) -> dict[str, str]:
        return super().environment() | self.variables

    def write_key(self, *lines: str) -> None:
        self.configure(*lines)
        self.start().request("PUT", "/v2/keys/greeting", {"value": "hello"})
        self.stop()

    def has_key(self, *lines: str) -> bool:
        self.configure(*lines)
        status = self.start().request("GET", "/v2/keys/greeting").status
        self.stop()
        return status == 200


@pytest.mark.slow
@pytest.mark.parametrize(
    ("ignored", "key"),
    [
        ("ETCD_DATA_DIR", "data-dir"),
        ("--data-dir", "data-dir"),
        ("ETCD_WAL_DIR", "wal-dir"),
        ("--wal-dir", "wal-dir"),
    ],
)
def test_a_member_exits_instead_of_leaving_its_data_behind(
    tmp_path: Path, ignored: str, key: str
) -> None:
    directory = str(tmp_path / "hidden")
    line = f"{key}: {directory}"
    if ignored.startswith("--"):
        member = FileMember(tmp_path, ignored, directory)
    else:
        member = FileMember(tmp_path, **{ignored: directory})
    with member:
        member.write_key(line)
        member.configure()
        member.launch()
        assert member.wait_exit() == 1
        assert f'add "{line}" to {member.file}, or remove {ignored}' in member.log_text()
        assert member.has_key(line)


def test_a_member_that_has_always_used_the_default_directory_starts(tmp_path: Path) -> None:
    with FileMember(tmp_path, ETCD_DATA_DIR=str(tmp_path / "hidden")) as member:
        member.write_key()
        assert not member.has_key("data-dir: hidden")
        assert member.has_key()


def test_a_file_may_choose_another_directory(tmp_path: Path) -> None:
    with FileMember(tmp_path, ETCD_DATA_DIR=str(tmp_path / "hidden")) as member:
        member.write_key("data-dir: hidden")
        assert not member.has_key("data-dir: other")
