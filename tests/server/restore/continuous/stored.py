"""Writes a small continuous backup for `data/`, whose README explains how to run this."""

import sys
import tarfile
import tempfile
from pathlib import Path

from etcdpy import Client, Server
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.harness.shipping import wait_until_shipped
from tests.server.audit.audited import Audited, b64

ARCHIVES = sorted(Path(__file__).with_name("data").glob("*.tar.xz"))
#: Each stage writes its own keys, lease and users. The first is in the checkpoint.
STAGES = ("checkpoint", "log")
PASSWORD = "password"
LEASE_TTL_S = 3600
#: Long enough to be stored apart from the key index.
LARGE_VALUE = b"large" * 200


def write_stage(url: str, stage: str) -> None:
    http = Audited(url, Path())
    lease = 1 + STAGES.index(stage)
    http.v3("lease/grant", ID=lease, TTL=LEASE_TTL_S)
    http.v3("kv/put", key=b64(f"/{stage}/leased"), value=b64(stage), lease=lease)
    with Client(url) as client:
        client.put(f"/{stage}/large", LARGE_VALUE)
        client.put(f"/{stage}/deleted", stage)
        client.delete(f"/{stage}/deleted")
        client.auth.add_role(stage)
        client.auth.grant_permission(stage, "read", f"/{stage}/", prefix=True)
        client.auth.add_user(stage, PASSWORD)
        client.auth.grant_role(stage, stage)
    http.send("PUT", f"/v2/keys/{stage}/key", f"value={stage}")
    http.send("PUT", f"/v2/keys/{stage}/_hidden", f"value={stage}&ttl={100 * 365 * 86400}")
    http.send("PUT", f"/v2/auth/users/{stage}", {"user": stage, "password": PASSWORD})


def enable_authentication(url: str) -> None:
    http = Audited(url, Path())
    with Client(url) as client:
        client.auth.add_user("root", PASSWORD)
        client.auth.grant_role("root", "root")
        client.auth.enable()
    root = "Basic " + b64(f"root:{PASSWORD}")
    http.send("PUT", "/v2/auth/users/root", {"user": "root", "password": PASSWORD}, root)
    http.send("PUT", "/v2/auth/enable", None, root)


def write_backup(directory: Path) -> None:
    """Run a member once without a backup, so that the checkpoint has data, and twice with one."""
    key = directory / "backup.key"
    url = directory / "backup"
    key.write_text("a key for tests, which protects nothing\n")
    settings = {"data_dir": directory / "member", "bcrypt_cost": 4}
    with Server(**settings) as server:
        write_stage(server.client_url, STAGES[0])
    settings |= {"backup_url": str(url), "backup_key_file": key}
    for write in (lambda at: write_stage(at, STAGES[1]), enable_authentication):
        with Server(**settings) as server:
            wait_until(lambda: any(url.glob("*/checkpoints/*")), DEADLINE_S, "the checkpoint")
            write(server.client_url)
            wait_until_shipped([server], DEADLINE_S)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary, tarfile.open(sys.argv[1], "x:xz") as archive:
        write_backup(Path(temporary))
        for name in ("backup", "backup.key"):
            archive.add(Path(temporary, name), name)
