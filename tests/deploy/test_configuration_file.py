"""The variables that we ship with the image, the unit and the chart allow a configuration file."""

import re

import pytest

from etcdpy.cli import main
from tests.deploy import systemd
from tests.deploy.chart import needs_helm, pod_of, render
from tests.deploy.network import DEPLOY

FILE = {"ETCD_CONFIG_FILE": "etcd.yml"}

pytestmark = pytest.mark.usefixtures("restored_logging")


@pytest.fixture
def starts(tmp_path, monkeypatch):
    """A function that returns whether the command starts a member with some variables."""
    monkeypatch.chdir(tmp_path)
    # The chart has a password by default, which a file must not drop.
    (tmp_path / "etcd.yml").write_text("name: from-file\ndata-dir: data\nroot-password-file: pw\n")
    names = []
    monkeypatch.setattr(main.member_process, "run", lambda config: names.append(config.name))

    def run(variables):
        main._run_member_command([], variables | FILE)
        return names == ["from-file"]

    return run


def variables_of(values):
    (container,) = pod_of(render(values)["StatefulSet"])["containers"]
    return {one["name"]: one.get("value", "from a reference") for one in container["env"]}


def test_the_image_sets_no_variable_that_a_file_could_override():
    assert not re.search(r"(?m)^ENV ", (DEPLOY / "Dockerfile").read_text())


def test_the_unit_starts_with_a_file(starts):
    assert starts(systemd.variables("A YAML file"))


@needs_helm
def test_the_chart_starts_with_a_file(starts):
    extra = [{"name": name, "value": value} for name, value in FILE.items()]
    assert starts(variables_of({"extraEnvVars": extra}))


@needs_helm
def test_the_chart_does_not_start_with_a_file_that_drops_its_backup(starts, capsys):
    extra = [{"name": name, "value": value} for name, value in FILE.items()]
    assert not starts(variables_of({"extraEnvVars": extra, "backup": {"existingClaim": "share"}}))
    assert 'set "backup-url" in etcd.yml' in capsys.readouterr().err
