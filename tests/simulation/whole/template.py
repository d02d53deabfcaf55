"""Loads the simulator once, and prints the violation of each scenario named on stdin."""

import json
import os
import sys

from tests.simulation.whole import runner

if __name__ == "__main__":
    names = os.fdopen(os.dup(0))
    stdout = sys.stdout
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)  # a simulated command may ask for a confirmation
    runner.prepare()
    for result in runner.run_all(map(str.strip, names), 1):
        print(json.dumps(result.violation), file=stdout, flush=True)
