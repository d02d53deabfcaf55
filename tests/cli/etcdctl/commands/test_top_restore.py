"""The numbers and prefixes that `etcdctl top --since` prints work with `etcdctl restore`."""

import re
import shlex

import pytest

from etcdpy.testing import Etcd
from tests.cli.etcdctl.undo_recipe import Operator
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until
from tests.server.monitoring.report.users import v2

pytestmark = pytest.mark.soak


@pytest.fixture
def etcd(tmp_path):
    with Etcd(backup_url=f"{tmp_path}/backups") as server:
        yield server


@pytest.fixture
def shell(etcd, tmp_path):
    operator = Operator(tmp_path, {"ETCDCTL_ENDPOINTS": etcd.client_url})
    return lambda command: operator.run(f"bash -c {shlex.quote(command)}")


def wait_for_backup(shell):
    log = "etcdpy backup log backups /end || true"
    wait_until(lambda: "/end" in shell(log), DEADLINE_S, "the shipped deletions")


def printed(shell, operation):
    """Return the REVISION, RANGE, PREFIX and STATE BEFORE of a row, once the backup has all."""
    (row,) = [line for line in shell("etcdctl top --since 1h").splitlines() if operation in line]
    wait_for_backup(shell)
    return re.split("  +", row)[-4:]


@pytest.mark.parametrize("prefix", [b"/app/", b"/it's \t\xff*/"])
def test_a_v3_run_is_restored_from_the_backup_and_from_the_history(etcd, shell, prefix):
    keys = [prefix + b"%02d" % number for number in range(15)]
    for key in keys:
        etcd.client.put(key, "value")
    for key in keys:
        etcd.client.delete(key)
    etcd.client.put("/end", "")
    span, _, word, before = printed(shell, "OneByOne")
    assert span == "17..31"
    for flags in (f"--from backups --deleted {span}", f"--from backups {before}", before):
        shell(f"etcdctl restore {word} {flags}")
        assert [pair.key for pair in etcd.client.get_prefix(prefix)] == keys
        etcd.client.delete_prefix(prefix)


def test_a_range_is_accepted_as_the_prefix(etcd, shell):
    for key in ("/app/a", "/app/b"):
        etcd.client.put(key, "value")
    etcd.client.delete_prefix("/app/")
    etcd.client.put("/end", "")
    _, keys, _, before = printed(shell, "DeleteRange")
    assert shell(f"etcdctl restore '{keys}' {before}").startswith("2 added")


def test_v2_deletions_have_log_indexes(etcd, shell):
    url = etcd.client_url
    for number in range(15):
        etcd.client.put("/v3", "makes the log index differ from the store's")
        for directory in ("run", "dir"):
            assert v2(url, "PUT", f"keys/{directory}/{number}?value=1") == 201
    for number in range(15):
        assert v2(url, "DELETE", f"keys/run/{number}") == 200
    assert v2(url, "DELETE", "keys/dir?recursive=true") == 200
    etcd.client.put("/end", "")
    for operation in (" OneByOne ", " Delete "):
        span, keys, word, before = printed(shell, operation)
        restore = "ETCDCTL_API=2 etcdctl restore"
        shell(f"{restore} {word} --from backups --deleted {span}")
        assert len(shell(f"ETCDCTL_API=2 etcdctl ls {word}").split()) == 15
        assert "16 unchanged" in shell(f"{restore} '{keys}' --from backups {before}")


def command_from_top(shell):
    span, _, word, _ = printed(shell, "DeleteRange")
    return f"etcdctl restore {word} --from backups --deleted {span}"


def command_from_backup_log(shell):
    wait_for_backup(shell)
    return shell("etcdpy backup log backups job 2>&1").splitlines()[-1]


# Each command gets its own server, because it would skip keys that were deleted a second time.
@pytest.mark.parametrize("find_command", [command_from_top, command_from_backup_log])
def test_the_printed_commands_cover_a_prefix_that_is_no_directory(etcd, shell, find_command):
    keys = [b"job", *(b"job-%02d" % number for number in range(15))]
    for key in keys:
        etcd.client.put(key, "value")
    etcd.client.delete_prefix("job")
    etcd.client.put("/end", "")
    shell(find_command(shell))
    assert [pair.key for pair in etcd.client.get_prefix("job")] == keys
