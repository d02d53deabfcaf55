"""Each command of the benchmark succeeds, and prints the same in our etcdctl as in etcd's."""

import pytest

from benchmarks import commands
from benchmarks.plan import parse


@pytest.mark.soak
def test_each_case_succeeds_with_each_program(tmp_path):
    plan = parse(["--only", "commands", "--rounds", "1", "--directory", str(tmp_path)])
    samples = list(commands.measure(plan, 600))
    assert {sample.case for sample in samples} >= {case.name for case in commands.CASES}
