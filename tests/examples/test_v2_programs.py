"""The examples for python-etcd and Ansible work against a new member.

`tests/acceptance/test_v2_migration.py` runs the one that connects to a cluster with TLS.
"""

import re
import shutil
import textwrap
from urllib.parse import urlsplit

import pytest

from etcdpy.testing import Etcd
from tests.examples.reader import VALUE, Reader, machine, reader
from tests.style.files import ROOT

__all__ = ["machine", "reader"]  # fixtures

PAGE = ROOT / "docs/guides/v2-programs.md"


# python-etcd uses deprecated parts of urllib3.
@pytest.mark.filterwarnings("ignore::DeprecationWarning", "ignore::FutureWarning")
def test_the_python_blocks_run_in_order(etcd: Etcd, capsys: pytest.CaptureFixture[str]) -> None:
    scope: dict = {}
    for block in re.findall(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL):
        if "both-ca.pem" not in block:
            exec(block.replace("port=2379", f"port={urlsplit(etcd.client_url).port}"), scope)
    scope["v2"].write("/text", VALUE)
    assert scope["v2"].read("/text").value == VALUE
    scope["v2"].http.clear()
    assert capsys.readouterr().out == "another client was faster\n"


@pytest.mark.soak
@pytest.mark.skipif(not shutil.which("ansible-playbook"), reason="needs Ansible")
def test_ansible_gets_the_exact_value_or_fails(reader: Reader) -> None:
    (task,) = re.findall(r"```yaml\n(- ansible.*?)```", PAGE.read_text(), re.DOTALL)
    task = reader.localize(task).replace("/etc/motd", str(reader.directory / "motd"))
    playbook = f"- hosts: localhost\n  gather_facts: false\n  tasks:\n{textwrap.indent(task, '  ')}"
    (reader.directory / "play.yml").write_text(playbook)
    play = "LC_ALL=C.UTF-8 ansible-playbook play.yml"
    assert "HTTP Error 404" in reader.start(play).finish(2)
    reader.put("/config/motd", VALUE)
    reader.run(play)
    assert reader.read("motd") == VALUE
    reader.member.kill()
    assert "Connection refused" in reader.start(play).finish(2)
    assert reader.read("motd") == VALUE
