"""`python -m tests.simulation.mutants`: print which check catches each mutant."""

import argparse
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from multiprocessing import get_context

from tests.simulation.mutants.hunt import all_mutants, hunt


def main(arguments: Sequence[str]) -> int:
    """Return the exit status: 1 if a mutant survives."""
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.mutants")
    parser.add_argument("--seeds", type=int, default=200, help="how many to try on each")
    parser.add_argument("--only", default="", help="mutants whose name holds this text")
    parser.add_argument("--keys", action="store_true", help="only those of v3's keys and watches")
    parser.add_argument("--processes", type=int, default=1, help="how many processes")
    options = parser.parse_args(arguments)
    names = [
        defect.name
        for defect in all_mutants()
        if options.only in defect.name and defect.is_v3 >= options.keys
    ]
    print("| after | mutant | caught by |\n|---|---|---|")
    alive = []
    began_s = time.monotonic()
    with ProcessPoolExecutor(options.processes, get_context("spawn")) as pool:
        checks = pool.map(partial(hunt, seeds_max=options.seeds), names)
        for name, check in zip(names, checks, strict=True):
            print(
                f"| {time.monotonic() - began_s:.0f} s | {name} | {check or 'none'} |", flush=True
            )
            if not check:
                alive.append(name)
    print(f"\n{len(names)} mutants, {len(alive)} alive{': ' if alive else ''}{'; '.join(alive)}")
    return 1 if alive else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
