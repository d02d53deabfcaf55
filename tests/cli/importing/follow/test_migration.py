"""`etcdpy import URL` against running servers. See docs/reference/import.md."""

import os
import pty
import shutil
import signal
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import count, islice
from pathlib import Path
from random import Random

import pytest

from etcdpy import Client, Delete, Put
from etcdpy.exceptions import CompactedError, Error
from tests.cli.importing.follow.conftest import ETCD_3_4, ETCD_3_5, ETCDPY
from tests.cli.importing.follow.running import (
    CAUGHT_UP,
    DEADLINE_S,
    NO_QUIET,
    NOT_SWITCHED,
    Import,
    assert_does_not_start,
    run_import,
    v2_listing,
    v3_state,
)
from tests.harness import reference
from tests.harness.auth_requests import basic
from tests.harness.cluster import Cluster
from tests.harness.originals import find_original
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member, wait_until
from tests.harness.secure import Files, SecureMember

pytestmark = pytest.mark.slow

soak = pytest.mark.soak
every_source = pytest.mark.parametrize("source_kind", [ETCD_3_5, ETCD_3_4, ETCDPY], indirect=True)
one_source = pytest.mark.parametrize("source_kind", [ETCD_3_5], indirect=True)


@contextmanager
def following(source: Member, target: Member, *flags: str) -> Iterator[Import]:
    with Import([source.client_url], target, "--follow", *flags) as running:
        yield running.wait_for(CAUGHT_UP)


@contextmanager
def writing(urls: list[str], seed: int = 0) -> Iterator[None]:
    """Make random writes and compactions in a thread."""
    stop = threading.Event()

    def write() -> None:
        random = Random(seed)
        with Client(urls) as client:
            for number in count():
                if stop.is_set():
                    return
                with suppress(Error):
                    revision = write_randomly(client, random)
                    if number % 500 == 499 and revision > 5_000:
                        client.compact(revision - 5_000)

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


def write_randomly(client: Client, random: Random) -> int:
    first, second, third = (f"/random/{number}" for number in random.sample(range(300), 3))
    value = random.randbytes(random.choice((0, 20, 2_000)))
    if random.random() < 0.02:
        return client.delete_prefix(first).revision
    if random.random() < 0.3:
        return client.txn(success=[Put(first, value), Delete(second), Put(third, "")]).revision
    return client.put(first, value).revision


def assert_same(source: Member, target: Member) -> None:
    with Client(source.client_url) as old, Client(target.start().client_url) as new:
        assert v3_state(new) == v3_state(old)
    assert v2_listing(target) == v2_listing(source)


@every_source
def test_a_followed_source_is_copied_completely_and_watches_resume(
    source: Member, target: Member
) -> None:
    with Client(source.client_url) as old:
        ended, kept = (old.lease(ttl, keep_alive=False) for ttl in (500, 600))
        old.put("/a", "before", lease=ended)
        first = old.put("/b", "before", lease=kept).revision
        source.request("PUT", "/v2/keys/dir/ttl", {"value": "é\ufffd\\ufffd", "ttl": "900"})
        with following(source, target, NO_QUIET, "--v2-hidden-path=/dir/_a/_b") as running:
            old.txn(success=[Put("/c", "x" * 1_000), Delete("/b"), Put("/a2", "", lease=kept)])
            ended.revoke()
            old.put("/b", "after", lease=old.lease(700, keep_alive=False))
            old.compact(first)
            old.lease(800, keep_alive=False)
            old.put("/b", "last")
            old.auth.add_role("readers")
            source.request("PUT", "/v2/keys/dir/_a/_b/key", {"value": "hidden"})
            last = source.request("PUT", "/v2/keys/empty", {"dir": "true", "ttl": "900"}).index
            output = running.switch()
        with old.watch_prefix("", start_revision=first + 1, prev_kv=True) as watch:
            events = list(islice(watch, 6))
        term = old.maintenance.status().raft_term
    assert "all are equal, and so is HashKV at revision 7" in output
    assert_same(source, target)
    assert v2_listing(target, "/dir/_a/_b") == v2_listing(source, "/dir/_a/_b")
    assert target.request("PUT", "/v2/keys/next", {"value": ""}).index > last
    with Client(target.client_url) as new:
        assert new.maintenance.status().raft_term > term
        assert new.auth.list_roles() == ["readers"]
        with new.watch_prefix("", start_revision=first + 1, prev_kv=True) as watch:
            assert list(islice(watch, 6)) == events


@soak
@every_source
def test_a_one_off_import_leaves_the_source_unchanged(source: Member, target: Member) -> None:
    with Client(source.client_url) as old:
        old.put("/a", "1", lease=old.lease(600, keep_alive=False))
        before = v3_state(old), source.request("GET", "/v2/keys/").index
        assert "will copy 1 key" in run_import([source.client_url], target, "--dry-run")
        assert not target.data_dir.exists()
        run_import([source.client_url], target)
        assert (v3_state(old), source.request("GET", "/v2/keys/").index) == before
    assert_same(source, target)


@soak
@every_source
def test_an_empty_source_is_imported(source: Member, target: Member) -> None:
    run_import([source.client_url], target)
    assert_same(source, target)


@soak
@every_source
def test_a_writer_is_named_and_the_import_keeps_following(source: Member, target: Member) -> None:
    with following(source, target) as running:
        with writing([source.client_url]):
            running.request_switch()
            running.wait_for(CAUGHT_UP, 2)
        assert 'a client still writes to the source: key "/random/' in running.output
        running.switch()
    assert_same(source, target)


@soak
@every_source
@pytest.mark.parametrize("form", [{"value": "2"}, {"refresh": "true", "ttl": "900"}], ids=str)
def test_a_v2_writer_is_named(source: Member, target: Member, form: dict[str, str]) -> None:
    source.request("PUT", "/v2/keys/leader", {"value": "1", "ttl": "900"})
    with following(source, target) as running:
        running.request_switch()

        def is_rejected() -> bool:
            source.request("PUT", "/v2/keys/leader", form)
            return NOT_SWITCHED in running.output

        wait_until(is_rejected, DEADLINE_S, "the switch is refused")
        assert 'v2 key "/leader" was changed' in running.output
        running.wait_for(CAUGHT_UP, 2).switch()
    assert_same(source, target)


@soak
def test_deleting_the_only_key_of_a_lease_is_a_write(source: Member, target: Member) -> None:
    with Client(source.client_url) as old:
        for number in range(300):
            old.put(f"/held/{number}", "", lease=old.lease(900, keep_alive=False))
        with following(source, target) as running:
            running.request_switch()
            numbers = count()

            def is_rejected() -> bool:
                old.delete(f"/held/{next(numbers)}")
                return NOT_SWITCHED in running.output

            wait_until(is_rejected, DEADLINE_S, "the switch is refused")
            assert 'key "/held/' in running.output


@soak
@every_source
def test_expiry_during_the_switch_is_not_a_write(source: Member, target: Member) -> None:
    with (
        Client(source.client_url) as old,
        following(source, target, "--quiet-period=6s") as running,
    ):
        lease = old.lease(3, keep_alive=False)
        old.txn(success=[Put("/a", "", lease=lease), Put("/b", "", lease=lease), Put("/c", "")])
        source.request("PUT", "/v2/keys/brief", {"value": "", "ttl": "3"})
        assert "1 key at revision 3, 0 leases" in running.switch()
    assert_same(source, target)


@soak
def test_a_one_off_import_fails_while_a_client_writes(source: Member, target: Member) -> None:
    urls = [source.client_url]
    with writing(urls), Import(urls, target, "--quiet-period=2s") as running:
        output = running.wait_exit(1)
    assert 'a client still writes to the source: key "/random/' in output
    assert_does_not_start(target)


@soak
@every_source
def test_fragmented_revisions_are_copied_completely(source: Member, target: Member) -> None:
    with Client(source.client_url) as old, following(source, target, NO_QUIET) as running:
        running.process.send_signal(signal.SIGSTOP)  # so that the source sends large batches
        for number in range(160):
            keys = [f"/{number}/{sub}".ljust(1_000, "k") for sub in range(100)]
            old.txn(success=[Put(key, "v" * 700) for key in keys])
        assert old.delete_prefix("/1").deleted == 7_100
        running.process.send_signal(signal.SIGCONT)
        running.switch()
    assert_same(source, target)


@soak
def test_compactions_keep_the_new_directory_small(source: Member, target: Member) -> None:
    def size_bytes() -> int:
        try:
            return sum(path.stat().st_size for path in target.data_dir.rglob("*.versions"))
        except FileNotFoundError:
            return size_bytes()

    with Client(source.client_url) as old, following(source, target, NO_QUIET) as running:
        for _ in range(3):
            for number in range(100):
                revision = old.put(f"/{number % 2}", os.urandom(100_000)).revision
            wait_until(lambda: size_bytes() > 8_000_000, DEADLINE_S, "the writes are copied")
            old.compact(revision - 1)
            wait_until(lambda: size_bytes() < 2_000_000, DEADLINE_S, "the space is released")
        running.switch()
    assert_same(source, target)


@soak
@pytest.mark.parametrize("is_at_a_deletion", [False, True])
def test_a_compaction_that_overtakes_the_import_ends_it(
    source: Member, target: Member, is_at_a_deletion: bool
) -> None:
    with Client(source.client_url) as old:
        old.put("/a", "1")
        with following(source, target, NO_QUIET) as running:
            running.process.send_signal(signal.SIGSTOP)
            source.kill()  # or the source would queue the events for the stopped import
            source.start()
            if is_at_a_deletion:
                old.compact(old.delete("/a").revision, physical=True)
            else:
                old.put("/a", "2")
                old.compact(old.put("/a", "3").revision, physical=True)
            running.process.send_signal(signal.SIGCONT)
            if is_at_a_deletion and reference.is_at_least("3.5.18"):  # it keeps the deletion
                running.switch()
                return
            assert "a compaction overtook the import" in running.wait_exit(1)
    assert "has compacted revision 3" in running.output
    assert_does_not_start(target)
    run_import([source.client_url], target)
    assert_same(source, target)


@soak
@every_source
def test_the_hashes_agree_wherever_the_source_was_compacted(source: Member, tmp_path: Path) -> None:
    random = Random(0)

    def write_and_compact() -> None:
        for _ in range(random.randrange(1, 12)):
            first, second = (f"/{number}" for number in random.sample(range(4), 2))
            operations = [Put(first, "1"), random.choice([Delete(second), Put(second, "2")])]
            revision = old.txn(success=random.choice([operations, [Delete(first)]])).revision
        with suppress(CompactedError):
            old.compact(max(2, revision - random.randrange(3)), physical=random.random() < 0.5)

    with Client(source.client_url) as old:
        old.put("/0", "")
        hashed_count = 0
        for number in range(12):
            write_and_compact()
            target = Member(Kind.ETCDPY, tmp_path / f"target-{number}")
            with following(source, target, NO_QUIET) as running:
                write_and_compact()
                revision = old.put("/last", "").revision
                running.request_switch()
                running.process.wait(DEADLINE_S)
            if "a compaction overtook the import" not in running.output:  # before its watch began
                assert f"HashKV at revision {revision}." in running.output
                hashed_count += 1
    assert hashed_count


@soak
@one_source
@pytest.mark.needs("etcdutl")
def test_a_source_with_a_bumped_revision_is_followed(
    source: Member, target: Member, tmp_path: Path
) -> None:
    etcdutl = find_original("etcdutl")
    with Client(source.client_url) as old:
        old.put("/a", "1")
        old.maintenance.snapshot(tmp_path / "backup.db")
    source.kill()
    shutil.rmtree(source.data_dir)
    restore = [etcdutl, "snapshot", "restore", str(tmp_path / "backup.db"), "--name=m1"]
    flags = [f"--data-dir={source.data_dir}", f"--initial-cluster={source.initial_cluster}"]
    flags += [f"--initial-advertise-peer-urls={source.peer_url}"]
    subprocess.run([*restore, *flags, "--bump-revision=1000", "--mark-compacted"], check=True)
    source.start()
    with Client(source.client_url) as old, following(source, target, NO_QUIET) as running:
        old.put("/a", "2")
        assert "HashKV at revision 1003" in running.switch()
    assert_same(source, target)


@soak
def test_the_import_survives_the_failure_of_each_source_member(
    source_kind: Kind, target: Member, tmp_path: Path
) -> None:
    with Cluster(source_kind, tmp_path / "cluster", 3, "--max-txn-ops=20") as cluster:
        urls = cluster.start().client_urls
        with Client(urls) as old, Import(urls, target, "--follow") as running:

            def wait_for_writes() -> None:
                goal = old.txn().revision + 700
                wait_until(lambda: old.txn().revision > goal, DEADLINE_S, "writes")

            with writing(urls):
                running.wait_for(CAUGHT_UP)
                for member in [*cluster.members, None]:
                    wait_for_writes()
                    (member or cluster.leader()).kill()
                    wait_for_writes()
                    if member:
                        cluster.restart()
            running.switch()
            assert_same(cluster.leader(), target)


@soak
@one_source
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_an_interrupted_import_leaves_nothing_that_starts_and_can_be_repeated(
    source: Member, target: Member, number: signal.Signals
) -> None:
    with Client(source.client_url) as old:
        for key in range(30):
            old.put(f"/{key}", os.urandom(100_000))
    for step in ("v3: will copy", "v2: will copy", CAUGHT_UP, "Switching."):
        with Import([source.client_url], target, "--follow", "--quiet-period=1h") as running:
            if step == "Switching.":
                running.wait_for(CAUGHT_UP).request_switch()
            running.wait_for(step).process.send_signal(number)
            running.wait_exit(-number)
        assert_does_not_start(target)
    run_import([source.client_url], target)
    assert_same(source, target)


@soak
@one_source
def test_enter_on_a_terminal_switches(source: Member, target: Member) -> None:
    command = Import([source.client_url], target, "--follow", NO_QUIET).command
    ours, theirs = pty.openpty()
    with (
        open(ours, "r+b", buffering=0) as terminal,
        subprocess.Popen(
            ["setsid", "--ctty", "--wait", *command],
            env=target.environment(),
            stdin=theirs,
            stdout=subprocess.PIPE,
            text=True,
        ) as process,
    ):
        os.close(theirs)
        assert process.stdout is not None
        assert "press Enter" in next(line for line in process.stdout if CAUGHT_UP in line)
        terminal.write(b"\n")
        assert "Imported into" in process.stdout.read()
    assert process.returncode == 0


def test_a_source_with_a_certificate_of_another_ca_is_rejected(
    target: Member, tmp_path: Path
) -> None:
    files = Files.make(tmp_path / "files")
    other = Files.make(tmp_path / "other")
    flags = files.server.flags()
    trusting = f"--cacert={other.authority.path}"
    with SecureMember(Kind.ETCDPY, tmp_path / "source", *flags, tls=files.context()) as source:
        assert "certificate" in run_import([source.start().client_url], target, trusting, code=1)


@soak
@every_source
def test_tls_and_users_with_a_password_that_changes_while_following(
    source_kind: Kind, target: Member, tmp_path: Path
) -> None:
    files = Files.make(tmp_path / "files")
    pair = files.authority.issue("nameless", "")  # its name must not be taken for a user's
    tls = [f"--cacert={files.authority.path}", f"--cert={pair.cert}", f"--key={pair.key}"]
    options = [*files.flags(), "--auth-token-ttl=2", "--bcrypt-cost=4"]
    with SecureMember(source_kind, tmp_path / "source", *options, tls=files.context()) as source:
        url = source.start().client_url
        source.request("PUT", "/v2/keys/a", {"value": "1"})
        with Client(url, ssl_context=files.context()) as old:
            old.auth.add_user("root", "pw")
            old.auth.add_role("root")
            old.auth.grant_role("root", "root")
            old.auth.add_user("app", "first")
            old.auth.enable()
        with Client(url, user="root", password="pw", ssl_context=files.context()) as old:
            assert "certificate" in run_import([url], target, code=1)
            assert "pass --user" in run_import([url], target, *tls, "--user=app:first", code=1)
            assert "invalid user" in run_import([url], target, *tls, "--user=root:no", code=1)
            with following(source, target, *tls, "--user=root:pw", NO_QUIET) as running:
                old.auth.change_password("app", "second")
                old.put("/a", "1", lease=old.lease(600, keep_alive=False))
                assert "2 users, authentication on" in running.switch()
            with Client(target.start().client_url, user="root", password="pw") as new:
                assert v3_state(new) == v3_state(old)
        root = basic("root:pw")
        assert v2_listing(target, authorization=root) == v2_listing(source, authorization=root)
    with Client(target.client_url, user="app", password="second") as app:
        assert app.auth.get_user("app").name == "app"


@soak
@one_source
def test_unchanged_users_need_no_second_snapshot(source: Member, target: Member) -> None:
    with Client(source.client_url) as old:
        old.auth.add_user("app", "first")
    output = run_import([source.client_url], target)
    assert ("second snapshot" in output) != reference.is_at_least("3.5.0")
    assert "1 user" in output


@soak
@one_source
def test_endpoints_of_two_clusters_are_rejected(
    source: Member, target: Member, tmp_path: Path
) -> None:
    with Member(Kind.ETCD, tmp_path / "other") as other:
        urls = [source.client_url, other.start().client_url]
        with Import(urls, target, "--follow") as running:
            running.wait_for(CAUGHT_UP)
            with Client(source.client_url) as old:
                is_first = f"cluster {old.maintenance.status().cluster_id:x}" in running.output
            (source if is_first else other).kill()
            assert "but the import began with cluster" in running.wait_exit(1)


@soak
def test_an_unreachable_source_and_a_larger_cluster_are_rejected(
    target: Member, monkeypatch: pytest.MonkeyPatch
) -> None:
    url = f"http://127.0.0.1:{free_port()}"
    assert f"{url} does not respond" in run_import([url], target, code=1)
    two_members = f"m1={target.peer_url},m2=http://127.0.0.1:1"
    monkeypatch.setattr(type(target), "initial_cluster", two_members)
    assert "etcdctl member add" in run_import([url], target, code=1)
