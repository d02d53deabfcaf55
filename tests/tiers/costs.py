"""The file with the mean cost of a case of each test. The cheapest tests are omitted."""

from collections.abc import Mapping
from pathlib import Path

PATH = Path(__file__).with_name("costs.txt")
_HEADER = """\
# Written by `make costs`: the CPU seconds for one case of each test, its child processes included.
# A test that was skipped has a question mark.
"""

#: By module and test, without a case. None means that the test was skipped.
Costs = Mapping[str, float | None]


def read(path: Path = PATH) -> dict[str, float | None]:
    costs = {}
    module = ""
    for line in path.read_text().splitlines():
        if line.startswith(" "):
            cost, name = line.split()
            costs[f"{module}::{name}"] = None if cost == "?" else float(cost)
        elif not line.startswith("#"):
            module = line
    return costs


def write(costs: Costs, path: Path = PATH) -> None:
    lines = []
    last_module = ""
    for test, cost_s in sorted(costs.items()):
        module, _, name = test.partition("::")
        if module != last_module:
            lines.append(last_module := module)
        lines.append(f" {'?' if cost_s is None else f'{cost_s:.2f}':>6} {name}")
    path.write_text(_HEADER + "".join(f"{line}\n" for line in lines))
