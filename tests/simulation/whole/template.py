"""Loads the simulator once, and prints the violation of each scenario named on stdin."""

import json
import sys

from tests.simulation.whole import runner

if __name__ == "__main__":
    stdout = sys.stdout
    runner.prepare()
    for result in runner.run_all(map(str.strip, sys.stdin), 1):
        print(json.dumps(result.violation), file=stdout, flush=True)
