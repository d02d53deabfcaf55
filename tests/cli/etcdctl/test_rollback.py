"""`restore --time T --overwrite --prune` makes the permanent keys those of T, in both APIs."""

import time
from itertools import count

import pytest

from etcdpy.cli.etcdctl import etcdctl
from etcdpy.cli.etcdctl.commands.edit import restore_report, restore_v3
from etcdpy.cli.etcdctl.errors import CtlError
from etcdpy.cli.etcdctl.v2 import etcdctl as v2_etcdctl
from etcdpy.cli.etcdctl.v2.batches import Batches
from tests.cli.etcdctl.backups import after_the_diff, save
from tests.cli.etcdctl.cluster import LEAVES_SOCKETS, Etcdctl
from tests.cli.etcdctl.in_process import run
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until
from tests.server.backup.shipping.helpers import QUICK

pytestmark = [*LEAVES_SOCKETS, pytest.mark.slow]

OLD_NAMES = ("same", "changed", "db/changed", "gone", "db/gone", "_hidden", "was-key", "was-dir/a")
NEW_NAMES = ("changed", "db/changed", "maintenance", "_new", "new/deep/a", "was-key/a", "was-dir")
EXACT = ("--overwrite", "--prune")


class Api:
    """The commands of one API, with a directory that no other test uses."""

    def __init__(self, member, top):
        self.member = member
        self.top = top

    def attempt(self, *words):
        variables = {"ETCDCTL_ENDPOINTS": self.member.client_url}
        code, out, err = run(words, variables, b"", "/", self.program.main)
        return code, (out + err).decode(errors="replace")

    def __call__(self, *words, code=0):
        ended, shown = self.attempt(*words)
        assert ended == code, shown
        return shown

    def put(self, name, value, *flags):
        self(self.put_command, f"{self.top}/{name}", value, *flags)

    def deploy(self):
        for name in ("gone", "db/gone", "_hidden", "was-key", "was-dir"):
            self.delete(name)
        for name in NEW_NAMES:
            self.put(name, "new")

    def remember(self):
        """Return the command that restores the present moment from the continuous backup."""
        restore = ("restore", self.top, f"--from={self.member.directory / 'backup'}")

        def is_shipped():
            code, shown = self.attempt(*restore, *EXACT, "--dry-run")
            return code == 0 and "0 to add, 0 to change, 0 to remove" in shown

        wait_until(is_shipped, DEADLINE_S, "the shipped writes")
        words = (*restore, f"--time=@{time.time():.3f}")

        def has_passed():
            self(self.put_command, "/clock", "tick")
            return self.attempt(*words, "--dry-run")[0] == 0

        wait_until(has_passed, DEADLINE_S, "a backup that reaches past the moment")
        return words


class V2(Api):
    program = v2_etcdctl
    put_command = "set"
    writer = (Batches, "write")

    def delete(self, name):
        self("rm", "-r", f"{self.top}/{name}")

    def stored(self):
        """Return the value of each key or directory, and whether it has a TTL."""
        query = "recursive=true&hidden=true"
        pending = [self.member.request("GET", f"/v2/keys{self.top}?{query}").json()["node"]]
        found = {}
        while pending:
            node = pending.pop()
            pending += node.get("nodes", [])
            found[node["key"].removeprefix(f"{self.top}/")] = (node.get("value"), "ttl" in node)
        return found


class V3(Api):
    program = etcdctl
    put_command = "put"
    writer = (restore_v3, "try_batch")

    def delete(self, name):
        self("del", "--prefix", f"{self.top}/{name}")

    def stored(self):
        listing = Etcdctl(self.member).json("get", "--prefix", f"{self.top}/", "-w", "text-json")
        return {
            kv["key"].removeprefix(f"{self.top}/"): (kv["value"], "lease" in kv)
            for kv in listing["kvs"]
        }


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    directory = tmp_path_factory.mktemp("member")
    flags = (f"--backup-url={directory / 'backup'}", "--max-txn-ops=4")
    with Member(Kind.ETCDPY, directory, *flags) as member:
        member.constants = QUICK
        member.start().wait_for_log("shipped a checkpoint")
        yield member


@pytest.fixture(params=[V2, V3])
def api(request, member, tmp_path):
    api = request.param(member, f"/{tmp_path.name}")
    for name in OLD_NAMES:
        api.put(name, "old")
    return api


only_v2 = pytest.mark.parametrize("api", [V2], indirect=True)


def test_newer_keys_are_named_and_then_pruned(api, monkeypatch):
    before = api.stored()
    words = api.remember()
    api.deploy()
    api.put("session", "alive", "--ttl=900")
    api(api.put_command, f"{api.top}-neighbour", "new")
    deployed = api.stored()

    shown = api(*words, "--overwrite", "--dry-run")
    assert f"? {api.top}/maintenance: did not exist then; --prune deletes it\n" in shown
    shown = api(*words, *EXACT, "--dry-run")
    assert f"- {api.top}/maintenance\n" in shown
    assert f"? {api.top}/session: did not exist then; it stays" in shown
    with monkeypatch.context() as patch:
        questions = []
        patch.setattr(restore_report, "can_confirm", lambda: True)
        patch.setattr(restore_report, "confirm", questions.append)
        assert "nothing was restored" in api(*words, *EXACT, code=1)
        assert " and deletes " in questions[0]
    assert api.stored() == deployed

    api(*words, *EXACT)
    assert api.stored() == before | {"session": ("alive", True)}
    assert "new" in api("get", f"{api.top}-neighbour").splitlines()
    assert "0 to add, 0 to change, 0 to remove" in api(*words, *EXACT)


def test_a_rollback_that_was_interrupted_after_any_write_can_be_repeated(api, monkeypatch):
    before = api.stored()
    words = api.remember()
    write = getattr(*api.writer)
    for batches_max in count(1):
        api.deploy()
        written = []

        def write_and_fail(*arguments, written=written, batches_max=batches_max):
            written.append(write(*arguments))
            if len(written) == batches_max:
                raise CtlError("connection lost")
            return written[-1]

        with monkeypatch.context() as patch:
            patch.setattr(*api.writer, write_and_fail)
            code, _ = api.attempt(*words, *EXACT)
        assert code == (len(written) == batches_max)
        api(*words, *EXACT)
        assert api.stored() == before
        if code == 0:
            break
    assert batches_max > 3


def test_a_key_that_changes_after_the_diff_stays(api, monkeypatch):
    before = api.stored()
    words = api.remember()
    api.deploy()
    after_the_diff(monkeypatch, lambda: api.put("new/deep/a", "theirs"))
    shown = api(*words, *EXACT, code=1)
    assert f"! {api.top}/new/deep/a: skipped: another client has changed it" in shown
    stored = api.stored()
    assert stored["new/deep/a"] == ("theirs", False)
    assert {name: node for name, node in stored.items() if not name.startswith("new")} == before


def test_a_source_without_the_directory_deletes_nothing(api):
    _, _, *source = api.remember()
    later = f"{api.top}/later"
    api.put("later/key", "new")
    assert "no key has this name" in api("restore", later, *source, *EXACT, code=1)
    assert "later/key" in api.stored()


@only_v2
def test_a_name_that_an_unset_variable_has_emptied_is_rejected(api):
    for key in (f"{api.top}/", f"{api.top}//db", "/"):
        assert "is empty" in api("restore", key, "--from=x", *EXACT, code=128)


@only_v2
def test_the_ttl_of_a_directory_protects_its_keys_unless_it_goes(api):
    before = api.stored()
    words = api.remember()
    api("updatedir", f"{api.top}/db", "--ttl=900")
    api("mkdir", f"{api.top}/sessions", "--ttl=900")
    for name in ("db/new", "sessions/a"):
        api.put(name, "new")
    api(*words, *EXACT)
    assert api.stored() == before | {"sessions": (None, True), "sessions/a": ("new", False)}


@only_v2
def test_a_directory_with_a_live_key_does_not_make_room_for_an_old_key(api):
    words = api.remember()
    api.delete("was-key")
    api.put("was-key/session", "alive", "--ttl=900")
    assert "a key is now where a directory was" in api(*words, *EXACT, code=1)
    assert "was-key/session" in api.stored()


@only_v2
def test_the_named_node_itself_gets_its_old_type_back(api):
    before = api.stored()
    _, _, *source = api.remember()
    for name, replacement in (("was-key", "was-key/a"), ("was-dir", "was-dir")):
        api.delete(name)
        api.put(replacement, "new")
        api("restore", f"{api.top}/{name}", *source, *EXACT)
    assert api.stored() == before


@only_v2
def test_the_root_keeps_locks_and_names_that_are_not_text(api, tmp_path):
    api.put("old\udcff", "old")
    words = ("restore", "/.", "--from", save(Etcdctl(api.member), tmp_path), *EXACT)
    api("set", "/_locks/job/1", "holder")
    api("set", "/newer", "new")
    assert "? /_locks/job/1: did not exist then; it stays, because it is a lock" in api(*words)
    assert (api("get", "/_locks/job/1"), api.attempt("get", "/newer")[0]) == ("holder\n", 4)
    api.put("new\udcff", "new")
    assert "its name is not UTF-8" in api(*words, code=1)
