"""The data directory decides between member and proxy. If it is unused, the settings decide."""

from pathlib import Path

import pytest

from etcdpy.base.errors import ConfigError, FatalError
from etcdpy.server.bootstrap.member_or_proxy import should_run_as_proxy
from etcdpy.server.settings.config import Config


def role(path: Path, mode: str = "off") -> str:
    return "proxy" if should_run_as_proxy(Config(data_dir=str(path), proxy=mode)) else "member"


@pytest.mark.parametrize(
    ("mode", "wanted"), [("off", "member"), ("on", "proxy"), ("readonly", "proxy")]
)
def test_the_settings_decide_for_an_unused_directory(
    tmp_path: Path, mode: str, wanted: str
) -> None:
    assert role(tmp_path / "missing", mode) == wanted
    assert role(tmp_path, mode) == wanted
    (tmp_path / "other").mkdir()
    assert role(tmp_path, mode) == wanted


def put(path: Path) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("")


@pytest.mark.parametrize("sign", ["member/snap/db", "etcdpy.format"])
@pytest.mark.parametrize("mode", ["off", "on"])
def test_a_member_directory_starts_a_member(tmp_path: Path, sign: str, mode: str) -> None:
    put(tmp_path / sign)
    assert role(tmp_path, mode) == "member"


@pytest.mark.parametrize("mode", ["off", "on"])
def test_a_proxy_directory_starts_a_proxy(tmp_path: Path, mode: str) -> None:
    put(tmp_path / "proxy/cluster")
    assert role(tmp_path, mode) == "proxy"


@pytest.mark.parametrize("folder", ["member/wal", "member/snap/db", "proxy/cluster"])
@pytest.mark.parametrize(("mode", "wanted"), [("off", "member"), ("on", "proxy")])
def test_empty_subdirectories_do_not_decide_the_role(
    tmp_path: Path, folder: str, mode: str, wanted: str
) -> None:
    (tmp_path / folder).mkdir(parents=True)
    assert role(tmp_path, mode) == wanted


def test_a_directory_with_both_roles_and_a_plain_file_are_rejected(tmp_path: Path) -> None:
    put(tmp_path / "proxy/cluster")
    put(tmp_path / "etcdpy.format")
    with pytest.raises(FatalError, match="Both member and proxy directories exist"):
        role(tmp_path)
    with pytest.raises(ConfigError, match="error listing data dir"):
        role(tmp_path / "etcdpy.format")
