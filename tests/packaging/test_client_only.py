"""Both clients work after `pip install --no-deps`."""

import subprocess
from pathlib import Path

import pytest

from tests.harness.certificates import Authority
from tests.harness.plugin import kind
from tests.harness.secure import Files, SecureMember
from tests.harness.wheel import DEADLINE_S, install_alone, requirements_of, wheel

__all__ = ["kind", "wheel"]


@pytest.fixture(scope="module")
def python(wheel, tmp_path_factory):
    return install_alone(wheel, tmp_path_factory.mktemp("alone") / "venv") / "bin" / "python"


@pytest.mark.soak
def test_both_clients_work_with_tls_and_reject_a_wrong_server(python, kind, tmp_path):
    files = Files.make(tmp_path)
    files.server = files.authority.issue("server", "server")  # it does not name localhost
    with SecureMember(kind, tmp_path / "m", *files.flags(), tls=files.context()) as member:
        url = member.start().client_url
        script = Path(__file__).with_name("client_only.py")
        result = subprocess.run(
            [python, "-I", script, url, Authority(tmp_path, "other").path],
            env={
                "ETCDCTL_ENDPOINTS": url,
                "ETCDCTL_CACERT": files.authority.path,
                "ETCDCTL_CERT": files.client.cert,
                "ETCDCTL_KEY": files.client.key,
            },
            cwd=tmp_path,
            capture_output=True,
            text=True,
            check=False,
            timeout=DEADLINE_S,
        )
    assert (result.returncode, result.stderr) == (0, "")
    assert result.stdout.count("certificate verify failed") == 4, result.stdout


def test_uvloop_is_required_everywhere_but_on_windows(wheel):
    (uvloop,) = (one for one in requirements_of(wheel) if one.name == "uvloop")
    platforms = ("linux", "darwin", "win32")
    assert [uvloop.marker.evaluate({"sys_platform": one}) for one in platforms] == [
        True,
        True,
        False,
    ]
