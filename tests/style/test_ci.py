"""The GitHub workflow runs all that `.ci/run` runs without an argument."""

import re
import subprocess

import yaml

from tests.style.files import ROOT


def test_the_workflow_runs_each_job_of_the_script() -> None:
    done = subprocess.run([ROOT / ".ci/run", "typo"], capture_output=True, text=True, check=False)
    assert done.returncode == 2
    jobs = done.stderr.partition("one of: ")[2].split()
    assert re.findall(r"^job_(\w+)\(\)", (ROOT / ".ci/run").read_text(), re.MULTILINE) == jobs
    workflow = yaml.safe_load((ROOT / ".github/workflows/ci.yml").read_text())["jobs"]["test"]
    assert workflow["strategy"]["matrix"]["job"] == jobs
    assert workflow["steps"][-1]["run"] == ".ci/run ${{ matrix.job }}"
