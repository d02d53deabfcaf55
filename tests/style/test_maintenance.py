"""The maintainer's commands: `make audit` and `make version`."""

import json
import shutil
import threading
from datetime import date
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from etcdpy import __version__
from tests.harness.ports import free_port
from tests.style.files import ROOT, prose_files
from tools import audit, set_version

pytestmark = pytest.mark.soak

TODAY = date(2031, 2, 3)
PYPROJECT = """
[project]
dependencies = ["Example>={bound},<9; sys_platform != 'win32'", "unbounded"]
optional-dependencies.s3 = ["boto3>=1.36"]
"""


class AdvisoryService(BaseHTTPRequestHandler):
    """Responds in OSV's format, with an advisory for `example` before 2.1."""

    def do_POST(self):
        query = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        response = {}
        if query["package"]["name"] == "example" and query["version"] < "2.1":
            ranges = [{"type": "ECOSYSTEM", "events": [{"introduced": "0"}, {"fixed": "2.1"}]}]
            affected = [{"package": query["package"], "ranges": ranges}]
            response = {"vulns": [{"id": "PYSEC-2031-1", "affected": affected}]}
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(response).encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def service_url():
    with HTTPServer(("127.0.0.1", 0), AdvisoryService) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
        thread.join()


@pytest.fixture
def run_audit(tmp_path, monkeypatch):
    def run(url, *, locked, bound):
        locks = tmp_path / "tools/package/locks"
        locks.mkdir(parents=True)
        (locks / "runtime.txt").write_text(f"# header\nexample=={locked} --hash=sha256:00\n")
        (locks / "build.txt").write_text("mypy==2.5.0 --hash=sha256:00\n")
        (tmp_path / "pyproject.toml").write_text(PYPROJECT.format(bound=bound))
        monkeypatch.chdir(tmp_path)
        monkeypatch.setenv("no_proxy", "127.0.0.1")
        return audit.main([f"--osv-url={url}", f"--cache-dir={tmp_path}/cache"])

    return run


@pytest.mark.parametrize(
    ("locked", "bound", "files"),
    [
        ("2.0", "2.0", ["tools/package/locks/runtime.txt", "pyproject.toml"]),
        ("2.1", "2.0", ["pyproject.toml"]),
        ("2.1", "2.1", []),
    ],
)
def test_the_audit_fails_until_the_lock_and_the_lower_bound_have_the_fix(
    run_audit, service_url, capsys, *, locked, bound, files
):
    assert run_audit(service_url, locked=locked, bound=bound) == bool(files)
    advisories = [line for line in capsys.readouterr().out.splitlines() if "PYSEC" in line]
    assert advisories == [f"{file}: example 2.0 has PYSEC-2031-1, fixed in 2.1" for file in files]


def test_the_audit_fails_if_its_service_cannot_be_reached(run_audit, capsys):
    assert run_audit(f"http://127.0.0.1:{free_port()}", locked="2.1", bound="2.1") == 2
    assert "got no result from the advisory service" in capsys.readouterr().err


@pytest.fixture
def checkout(tmp_path, monkeypatch):
    """A copy of the files that name the version, with changes to release."""
    for name in (*set_version.PAGES, "CHANGELOG.md", "etcdpy/base/versions.py"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / name)
    monkeypatch.chdir(tmp_path)
    set_version.set_version("7.0.0.dev1", TODAY)
    return tmp_path


def test_a_release_and_the_next_development_version_are_set_everywhere(checkout):
    set_version.set_version("7.0.0", TODAY)
    assert '__version__ = "7.0.0"' in (checkout / "etcdpy/base/versions.py").read_text()
    assert "\n## Unreleased" not in (checkout / "CHANGELOG.md").read_text()

    set_version.set_version("7.0.1.dev1", TODAY)
    changelog = (checkout / "CHANGELOG.md").read_text()
    assert changelog.startswith("# Changelog\n\n## Unreleased\n\n## 7.0.0 (2031-02-03)\n")
    guide = (checkout / "docs/guides/upgrade.md").read_text()
    assert "etcdpy-7.0.1-1/bin/etcdpy install $ip --restart --build /opt/etcdpy-7.0.0-1 " in guide
    assert "etcdpy-7.0.1-1_amd64.deb" in (checkout / "docs/start/install.md").read_text()


@pytest.mark.parametrize(
    ("version", "reason"),
    [
        ("", "give the version"),
        ("v8.0.0", "give the version"),
        ("7.0.0", "already has 7.0.0"),
        ("7.0.1", "describe the changes"),
    ],
)
def test_a_wrong_version_changes_nothing(checkout, version, reason):
    set_version.set_version("7.0.0", TODAY)
    before = {path: path.read_text() for path in checkout.rglob("*.*")}
    with pytest.raises(set_version.VersionError, match=reason):
        set_version.set_version(version, TODAY)
    assert {path: path.read_text() for path in before} == before


def test_no_other_page_names_a_file_of_this_release():
    name = f"etcdpy-{__version__.partition('.dev')[0]}"
    pages = {path.relative_to(ROOT) for path in prose_files() if name in path.read_text()}
    assert pages <= set(set_version.PAGES)
