"""The scripts that dpkg runs, as `tools/package/build.sh` writes them. No package is built."""

import subprocess

import pytest

from tests.harness.process import ROOT

NAME = "etcdpy-1.2.3-1"


@pytest.mark.parametrize(
    ("script", "action", "advice"),
    [("preinst", "upgrade", "apt-get install ./FILE"), ("prerm", "remove", "rm ./etcdpy")],
)
def test_only_a_removal_advises_deleting_the_link(tmp_path, script, action, advice):
    source = (ROOT / "tools/package/build.sh").read_text()
    functions = source[source.index("link_script()") : source.index("pack_rpm()")]
    pack = f"dpkg-deb() {{ :; }}; name={NAME} work=. tree=.; mkdir root $name; pack_deb"
    subprocess.run(
        ["bash", "-ec", functions.replace("/opt/", "./") + pack], cwd=tmp_path, check=True
    )

    def call(name, argument):
        command = ["sh", f"root/DEBIAN/{name}", argument]
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)

    assert call(script, action).returncode == 0
    call("postinst", "configure")
    done = call(script, action)
    assert done.returncode == 1
    assert ("rm " in done.stderr) == (action == "remove")
    assert advice in done.stderr
