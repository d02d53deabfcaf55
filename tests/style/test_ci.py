"""The GitHub workflows run all that `.ci/run` and `make soak` run."""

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


def test_the_weekly_workflow_runs_each_part_of_make_soak() -> None:
    (parts,) = re.findall(r"^SOAK_PARTS := (.+)", (ROOT / "tools/soak.mk").read_text(), re.M)
    workflow = yaml.safe_load((ROOT / ".github/workflows/soak.yml").read_text())["jobs"]["soak"]
    assert workflow["strategy"]["matrix"]["part"] == parts.split()
    assert workflow["steps"][-1]["run"] == "make soak-${{ matrix.part }}"
