"""`restore` looks for newer keys also where the server shows it only a part of the tree."""

import pytest

from etcdpy.cli.etcdctl.v2 import deep_keys
from tests.cli.etcdctl.backups import save
from tests.cli.etcdctl.cluster import LEAVES_SOCKETS, Etcdctl
from tests.cli.etcdctl.v2.our_etcdctl import OurCtl
from tests.harness.auth_requests import FAST_HASHES
from tests.harness.process import Kind, Member

pytest_plugins = ("tests.harness.plugin",)
pytestmark = [pytest.mark.slow, *LEAVES_SOCKETS]


@pytest.fixture(scope="module")
def snapshot(tmp_path_factory):
    directory = tmp_path_factory.mktemp("source")
    with Member(Kind.ETCDPY, directory) as source:
        OurCtl(source.start())("set", "/app/port", "old")
        return save(Etcdctl(source), directory)


@pytest.mark.parametrize("target_kind", list(Kind))
def test_hidden_keys_are_pruned_or_else_the_command_fails(target_kind, snapshot, tmp_path):
    with Member(target_kind, tmp_path) as target:
        ctl = OurCtl(target.start())
        for name in ("port", "newer", "_hidden"):
            ctl("set", f"/app/{name}", "new")
        done = ctl.run("restore", "/app", "--from", snapshot, "--overwrite", "--prune")
        assert (ctl("ls", "/app"), ctl("get", "/app/port")) == ("/app/port\n", "old\n")
        has_stayed = ctl.run("get", "/app/_hidden").code == 0
        assert has_stayed == ("did not list hidden keys" in done.err) == (target_kind is Kind.ETCD)
        assert done.code == (1 if has_stayed else 0)


def test_a_newer_name_is_told_from_an_old_one_that_is_listed_alike(tmp_path):
    with Member(Kind.ETCDPY, tmp_path) as member:
        ctl = OurCtl(member.start())
        member.request("PUT", "/v2/keys/app/gr%FCn", {"value": "old"})
        words = ("restore", "/app", "--from", save(Etcdctl(member), tmp_path), "--overwrite")
        assert ctl.run(*words, "--prune").code == 0
        member.request("PUT", "/v2/keys/app/gr%F6n", {"value": "new"})
        for _ in ("beside the old key", "in its place"):
            assert "did not exist then" in ctl.run(*words, "--dry-run").out
            done = ctl.run(*words, "--prune")
            assert (done.code, "not UTF-8" in done.err) == (1, True)
            assert member.request("DELETE", "/v2/keys/app/gr%FCn").status == 200


def test_a_failed_listing_stops_only_a_restore_with_prune(ctl, snapshot, monkeypatch):
    monkeypatch.setattr(deep_keys, "LISTED_LEVELS_MAX", -1)
    ctl("set", "/app/port", "new")
    words = ("restore", "/app", "--from", snapshot, "--overwrite")
    assert (ctl.run(*words, "--prune").code, ctl("get", "/app/port")) == (1, "new\n")
    done = ctl.run(*words)
    assert (done.code, "newer keys cannot be listed" in done.err) == (0, True)
    assert ctl("get", "/app/port") == "old\n"


def test_one_key_needs_no_permission_for_a_listing(snapshot, tmp_path):
    with Member(Kind.ETCDPY, tmp_path, *FAST_HASHES) as target:
        ctl = OurCtl(target.start())
        ctl("set", "/app/port", "new")
        ctl("role", "add", "port")
        ctl("role", "grant", "port", "--path", "/app/port", "--readwrite")
        ctl("user", "add", "ann:a")
        ctl("user", "grant", "ann", "--roles", "port")
        ctl("user", "add", "root:pw")
        ctl("auth", "enable")
        ann = OurCtl(target, "--username=ann:a")
        done = ann.run("restore", "/app/port", "--from", snapshot, "--overwrite", "--prune")
        assert (done.code, done.err, ann("get", "/app/port")) == (0, "", "old\n")
