"""Starts the campaign in a new network namespace, because an input can name any host."""

import os
import sys

if __name__ == "__main__":
    isolate = ["unshare", "--net", "--map-root-user", "sh", "-c", 'ip link set lo up && exec "$@"']
    campaign = [sys.executable, "-c", "from tests.fuzz.campaign import main; main()"]
    command = [*isolate, "sh", *campaign, *sys.argv[1:]]
    os.execvpe(command[0], command, os.environ | {"PYTHONHASHSEED": "0"})
