"""Builds Go programs with etcd's own client library, as packaged by Debian."""

import os
import shutil
import subprocess
from pathlib import Path

from tests.harness.deadlines import LONG_DEADLINE_S

MISSING = "needs Go and etcd's client: apt-get install golang-go golang-etcd-server-dev"
#: The first time takes minutes: gRPC is compiled too.
DEADLINE_S = LONG_DEADLINE_S
_PACKAGES = Path("/usr/share/gocode")


def has_client() -> bool:
    return bool(shutil.which("go")) and (_PACKAGES / "src/go.etcd.io/etcd/clientv3").is_dir()


def build(source: Path, program: Path, *others: Path) -> Path:
    """Compile `source` and `others` into `program`, and return its path."""
    environment = os.environ | {"GO111MODULE": "off", "GOPATH": str(_PACKAGES)}
    words = ["go", "build", "-o", str(program), str(source), *map(str, others)]
    subprocess.run(words, check=True, timeout=DEADLINE_S, env=environment)
    return program
