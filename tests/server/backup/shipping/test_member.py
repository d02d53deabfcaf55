"""One member ships to a directory: the log, checkpoints, restarts and start-up errors."""

import secrets
import time
from pathlib import Path

import pytest

from etcdpy import Client, Server
from etcdpy.exceptions import ConfigError
from etcdpy.server.backup.shipping import session
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Launcher, run_to_end, wait_until
from tests.server.backup.shipping.helpers import Backup, metric, put, served, start, wait_shipped

pytest_plugins = ("tests.harness.plugin",)


@pytest.mark.slow
def test_a_new_cluster_is_restorable_from_its_first_write_through_restarts(
    launch_etcdpy: Launcher, backup: Backup
) -> None:
    member = start(launch_etcdpy(*backup.flags))
    put(member, "a", 20)
    wait_shipped(member)
    assert backup.restored() == served(member)
    assert metric(member, "revision") == 21
    assert metric(member, "uploaded_bytes_total", "log") > 0
    put(member, "b", 5)
    member.kill()
    member.start()
    wait_shipped(member)
    assert backup.restored() == served(member)
    (whole,) = backup.catalog().ranges()
    assert [checkpoint.revision for checkpoint in whole.checkpoints] == [1]
    assert "nodes" not in member.request("GET", "/v2/keys/?recursive=true").json()["node"]
    assert member.request("GET", "/v2/keys/%2e%2e/3/backup_timeline").status != 200


def test_a_clean_shutdown_ships_the_last_entries(launch_etcdpy: Launcher, backup: Backup) -> None:
    member = launch_etcdpy(*backup.flags)
    start(member, session__SEGMENT_INTERVAL_S=3600, shipper__FLUSH_S=DEADLINE_S)
    wait_shipped(member)
    put(member, "a", 10)
    expected = served(member)
    assert metric(member, "lag_entries") == 10
    member.stop()
    assert backup.restored() == expected


def test_checkpoints_upload_only_what_has_changed(launch_etcdpy: Launcher, backup: Backup) -> None:
    member = launch_etcdpy(*backup.flags)
    member.constants["etcdpy.server.backup.objects.CHUNK_BYTES"] = 4096
    start(member, checkpoints__AGE_MAX_S=0.001)
    put(member, "a", 100, 2000)
    wait_for_checkpoint_at(backup, 101)
    before = backup.archive.list_chunks(backup.catalog().timeline)
    put(member, "b", 1, 2000)
    wait_for_checkpoint_at(backup, 102)
    after = backup.archive.list_chunks(backup.catalog().timeline)
    assert sum(one.size_bytes for one in before.values()) > 200_000
    assert sum(after[name].size_bytes for name in after.keys() - before.keys()) < 20_000


def wait_for_checkpoint_at(backup: Backup, revision: int) -> None:
    def is_there() -> bool:
        timelines = backup.archive.list_timelines()
        return bool(timelines) and revision in [one[1] for one in backup.catalog().checkpoints]

    wait_until(is_there, DEADLINE_S, f"a checkpoint at revision {revision}")


def test_a_long_log_is_followed_by_a_checkpoint(launch_etcdpy: Launcher, backup: Backup) -> None:
    member = launch_etcdpy(*backup.flags)
    start(member, checkpoints__LOG_BYTES_MIN=20_000)
    with Client(member.client_url) as client:

        def has_checkpoints() -> bool:
            put(member, "a", 5, 1000)
            for _ in range(5):  # entries that the log has and a checkpoint does not
                client.delete("x" * 4000)
            return metric(member, "checkpoints_total") >= 3

        wait_until(has_checkpoints, DEADLINE_S, "three checkpoints")
    wait_shipped(member)
    assert backup.restored() == served(member)


@pytest.mark.soak
def test_an_idle_member_uploads_nothing(launch_etcdpy: Launcher, backup: Backup) -> None:
    member = start(launch_etcdpy(*backup.flags), checkpoints__AGE_MAX_S=0.001)
    put(member, "a", 3)
    wait_for_checkpoint_at(backup, 4)

    def is_settled() -> bool:
        catalog = backup.catalog()
        return catalog.checkpoints[-1].log_index == catalog.segments[-1].last

    wait_until(is_settled, DEADLINE_S, "the last checkpoint")
    names = backup.names()
    time.sleep(5)  # a hundred intervals
    assert backup.names() == names


def test_an_embedded_server_ships_encrypted_objects(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session, "SEGMENT_INTERVAL_S", 0.05)
    key_file = tmp_path / "key"
    key_file.write_text(secrets.token_hex(32))
    backup = Backup(tmp_path / "backup", key_file)
    secret = secrets.token_bytes(32)
    with Server(backup_url=backup.path, backup_key_file=key_file, backup_retention=0) as server:
        with Client(server.client_url) as client:
            client.put("secret", secret)
        wait_until(lambda: bool(backup.names()) and has_revision(backup, 2), DEADLINE_S, "shipped")
    assert backup.restored() == {b"secret": (secret, 2)}
    assert not any(secret in (backup.path / name).read_bytes() for name in backup.names())


def has_revision(backup: Backup, revision: int) -> bool:
    return any(one.last_revision >= revision for one in backup.catalog().ranges())


@pytest.mark.parametrize(
    ("settings", "cause"),
    [
        ({"backup_url": "ftp://host/path"}, "has the scheme ftp"),
        ({"backup_url": "b", "backup_key_file": "/dev/null"}, "must hold from 32"),
        ({"backup_url": "b", "backup_key_file": "/dev/null/x"}, "cannot read the backup key"),
        ({"backup_key_file": "key"}, "without --backup-url"),
        ({"backup_url": "b", "backup_retention": "-1h"}, "must be >=0"),
    ],
)
def test_bad_settings_prevent_startup(settings: dict[str, str], cause: str) -> None:
    with pytest.raises(ConfigError, match=cause):
        Server(**settings).start()


def test_credentials_in_the_url_are_not_logged(tmp_path: Path) -> None:
    url = "s3://user:hunter2@bucket/prefix"
    code, lines = run_to_end(Kind.ETCDPY, tmp_path, "--backup-url", url, "--data-dir=data")
    assert code == 1
    assert "AWS_ACCESS_KEY_ID" in lines[-1]
    assert "hunter2" not in "".join(lines)
    assert not (tmp_path / "data").exists()
