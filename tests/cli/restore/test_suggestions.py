"""The commands that `backup log` prints undo an accident, and nothing beside it."""

import json
import os
import re
import subprocess
from itertools import count, pairwise

import pytest

from etcdpy.cli.common import command
from etcdpy.cli.common.shell_words import shell_word
from etcdpy.cli.etcdctl.etcdctl import main as v3_main
from etcdpy.cli.etcdctl.v2.etcdctl import main as v2_main
from etcdpy.cli.restore import log_command
from etcdpy.server.restore.continuous import accidents, deletions
from tests.cli.etcdctl import in_process
from tests.cli.etcdctl.cluster import LEAVES_SOCKETS
from tests.harness.deadlines import DEADLINE_S
from tests.harness.patient_etcdctl import PATIENT_FLAGS
from tests.harness.process import Kind, Member, wait_until
from tests.harness.shipping import wait_until_shipped
from tests.server.backup.shipping.helpers import QUICK

pytestmark = LEAVES_SOCKETS
both_apis = pytest.mark.parametrize("api", [2, 3])
ROOTS = (f"/app{number:02}" for number in count())


def words_of(line, shell="sh"):
    """Return the API and the arguments that etcdctl would get from a shell."""
    script = f'etcdctl() {{ printf "%s\\0" "$ETCDCTL_API" "$@"; }}; export ETCDCTL_API=9\n{line}'
    output = subprocess.run([shell, "-c", script], capture_output=True, check=True).stdout
    return [os.fsdecode(word) for word in output.split(b"\0")[:-1]]


def numbered(directory, key_count):
    return " ".join(f"{directory}{number:02}" for number in range(key_count))


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    path = tmp_path_factory.mktemp("undo")
    with Member(Kind.ETCDPY, path / "member", f"--backup-url={path}/backup") as one:
        one.constants = QUICK
        one.start().wait_for_log("shipped a checkpoint")
        yield one, f"{path}/backup"


class App:
    """The keys under one new directory. A word that begins with `@` is a key there."""

    def __init__(self, member, api, capsys):
        (self.member, self.url), self.api, self.root = member, api, next(ROOTS)
        self._capsys = capsys

    def ctl(self, *words, api=0, stdin=b""):
        words = [self.root + word[1:] if word.startswith("@") else word for word in words]
        main, patient = (
            (v2_main, PATIENT_FLAGS["2"])
            if (api or self.api) == 2
            else (v3_main, PATIENT_FLAGS["3"])
        )
        line = ["--endpoints", self.member.client_url, *patient, *words]
        return in_process.run(line, {}, stdin, "/", main)[1].decode(errors="surrogateescape")

    def put(self, names, value="old", *flags):
        for name in names.split(" "):
            self.ctl("set" if self.api == 2 else "put", f"@/{name}", value, *flags)

    def delete(self, names):
        for name in names.split(" "):
            flags = ["--recursive" if self.api == 2 else "--prefix"] * name.endswith("/")
            if self.api == 2:
                self.ctl("rm", *flags, f"@/{name}".removesuffix("/"))
            else:
                self.ctl("del", *flags, f"@/{name}")

    def get(self, names):
        flags = ["--print-value-only"] * (self.api == 3)
        return [self.ctl("get", f"@/{name}", *flags).strip() for name in names.split(" ")]

    def txn(self, *requests):
        """Send one Txn that compares the keys of its requests, such as `put a 1` or `del b`."""
        words = [request.split() for request in requests]
        lines = [f'version("{self.root}/{key}") > "0"' for _, key, *_ in words] + [""]
        lines += [" ".join([verb, f"{self.root}/{key}", *rest]) for verb, key, *rest in words]
        assert "SUCCESS" in self.ctl("txn", stdin="\n".join([*lines, "", "", ""]).encode())

    def position(self):
        """Return the revision or log index of the last change."""
        row = json.loads(self.log("-w", "json").out.splitlines()[-1])
        return row["revision"] or row["index"]

    def listed(self, *flags):
        """Return the count, the prefix below the root, and the command of each accident."""
        return [
            (int(match[1]), match[2].removeprefix(self.root), words_of(line)[1:])
            for text, line in pairwise(self.log(*flags).err.splitlines())
            if (match := re.match(r"\S+: (\d+) v\d keys? .* at (\S+)", text))
        ]

    def lease(self):
        return self.ctl("lease", "grant", "9000").split()[1]

    def log(self, *flags):
        wait_until_shipped([self.member], DEADLINE_S)
        args = ["backup", "log", self.url, self.root, *flags]
        assert command.run(log_command.COMMAND, args, pytest.fail) == 0
        return self._capsys.readouterr()

    def undo(self, *flags):
        """Run the command of the likeliest accident."""
        api, *words = words_of(self.log().err.splitlines()[-1])
        return self.ctl(*words, *flags, api=int(api))

    def span(self):
        """Return the range from the first deletion to the last."""
        rows = [json.loads(line) for line in self.log("-w", "json").out.splitlines()]
        places = [row["revision"] or row["index"] for row in rows if row["action"] != "put"]
        return f"{places[0]}..{places[-1]}"

    def undo_all(self, *flags):
        """Restore all deletions with the widest prefix."""
        return self.ctl("restore", "@/", "--from", self.url, "--deleted", self.span(), *flags)


@pytest.fixture
def app(member, api, capsys):
    return App(member, api, capsys)


@pytest.mark.slow
@both_apis
def test_sign_ups_after_a_loop_do_not_hide_a_directory(app):
    settings = numbered("config/", 5)
    users = numbered("users/", 40)
    app.put(f"{settings} {users}")
    app.delete(f"{settings} {users}")
    app.put("users/x users/y users/z")
    listed = app.listed()
    assert [one[:2] for one in listed] == [
        (5, "/config/0" if app.api == 3 else "/config"),
        (40, "/users/" if app.api == 3 else "/users"),
        (45, "/" if app.api == 3 else ""),
    ]
    assert "5 added, 0 changed, 0 unchanged, 0 skipped" in app.ctl(*listed[0][2])
    assert [one[0] for one in app.listed()] == [40, 40]
    assert "40 added, 0 changed, 5 unchanged, 0 skipped" in app.undo()


@pytest.mark.slow
@both_apis
def test_hosts_that_come_and_go_do_not_make_a_loop_a_queue(app):
    hosts = numbered("hosts/", 40)
    app.put(hosts)
    for number, host in enumerate(hosts.split()):
        app.delete(host)
        if number in (10, 20, 30):
            app.put(f"hosts/new{number}")
            app.delete(f"hosts/new{number}")
    *others, likeliest = app.listed()
    assert likeliest[0] == 40
    assert all(prefix.startswith("/hosts/new") for _, prefix, _ in others)
    output = app.undo()
    assert "40 added, 0 changed, 0 unchanged, 3 skipped" in output
    assert output.count("--") == output.count("--all") == 1


@pytest.mark.slow
@both_apis
def test_hosts_that_come_and_go_have_no_line_for_their_deleted_directory(app):
    app.put("hosts/a hosts/b hosts/c")
    for number in range(8):
        if number == 4:
            app.delete("hosts/")
        app.put(f"hosts/{number}")
        app.delete(f"hosts/{number}")
    lines = [one[2] for one in app.listed()]
    covering = [words for words in lines if f"+ {app.root}/hosts/a" in app.ctl(*words, "--dry-run")]
    assert covering == lines[-1:]
    app.undo()
    assert app.get("hosts/a hosts/b hosts/c hosts/1") == ["old", "old", "old", ""]


@pytest.mark.slow
@pytest.mark.parametrize("api", [3])
def test_transfers_beside_a_deployment_stay_whole(app):
    app.put("a b c d bank/x bank/y bank/z")
    app.put("a b", "bad")
    app.txn("put bank/x 1", "put bank/y 2")
    app.put("c d", "bad")
    app.txn("put bank/y 3", "put bank/z 4")
    assert [one[0] for one in app.listed()] == [4]
    assert "4 changed, 0 unchanged, 2 skipped" in app.undo()
    assert app.get("a d bank/x bank/y bank/z") == ["old", "old", "1", "3", "4"]


@pytest.mark.slow
@pytest.mark.parametrize("api", [3])
def test_jobs_that_a_compared_txn_has_finished_stay_finished(app):
    app.put("a z done jobs/1 jobs/2")
    app.delete("a")
    app.txn("del jobs/1", "put done 1")
    app.txn("del jobs/2", "put done 2")
    app.delete("z")
    assert "2 added, 0 changed, 0 unchanged, 2 skipped" in app.undo_all()
    assert "2 added, 0 changed, 2 unchanged, 0 skipped" in app.undo_all("--all")


@pytest.mark.slow
@pytest.mark.parametrize("api", [3])
def test_a_bad_apply_is_undone_only_in_its_namespace(app):
    app.root = "/registry"
    app.put("configmaps/web/a deployments/web/a services/web/a secrets/bank/a configmaps/bank/a")
    app.put("configmaps/web/a secrets/bank/a deployments/web/a configmaps/bank/a", "new")
    app.put("services/web/a", "new")
    assert app.listed()[-1][:2] == (3, "/")
    assert "3 changed, 0 unchanged, 2 skipped" in app.undo()
    assert app.get("services/web/a secrets/bank/a") == ["old", "new"]


@pytest.mark.slow
@both_apis
@pytest.mark.parametrize("key_count", [4, 20])
def test_neither_an_undo_nor_its_accident_is_listed_afterwards(app, key_count):
    app.put(numbered("", key_count))
    app.put(numbered("", key_count), "bad")
    assert f"{key_count} changed" in app.undo()
    assert app.listed() == []


@pytest.mark.parametrize("api", [3])
def test_a_large_compared_batch_is_listed(app):
    app.put(numbered("", 11))
    app.txn(*(f"put {name} bad" for name in numbered("", 11).split()))
    assert "11 changed" in app.undo()


@pytest.mark.slow
@pytest.mark.parametrize("api", [3])
def test_the_small_last_batch_of_an_import_is_listed_too(app):
    names = numbered("", 14).split()
    app.put(" ".join(names))
    for batch in (names[:11], names[11:]):
        app.txn(*(f"put {name} bad" for name in batch))
    assert [one[0] for one in app.listed()] == [3, 11]
    app.undo()
    app.undo()
    assert app.get(" ".join(names)) == ["old"] * 14


@pytest.mark.slow
@pytest.mark.parametrize("api", [3])
def test_a_range_with_only_compared_txns_is_an_accident(app):
    app.put("a b c d")
    first = app.position() + 1
    app.txn("put a bad", "put b bad")
    app.txn("put c bad", "put d bad")
    words = ["restore", "@/", "--from", app.url, "--dry-run", "--overwritten"]
    assert "4 to change" in app.ctl(*words, f"{first}..{app.position()}")
    app.txn("put c 1", "put a 2")  # a key that is written twice shows a program at work
    assert "0 to change" in app.ctl(*words, f"{first}..{app.position()}")


@pytest.mark.slow
@both_apis
def test_deleted_keys_that_now_have_defaults_are_listed_until_they_are_restored(app):
    app.put("dir/a dir/b dir/c")
    app.delete("dir/")
    app.put("dir/a dir/b dir/c", "default")
    assert "add --overwrite" in app.log().err
    app.undo()
    assert app.get("dir/a") == ["default"]
    assert "3 changed" in app.undo("--overwrite")
    assert app.get("dir/a dir/b dir/c") == ["old"] * 3
    app.put("dir/a dir/b dir/c", "new")
    assert not any("--deleted" in words for *_, words in app.listed())


@pytest.mark.slow
@both_apis
@pytest.mark.parametrize(("default", "count"), [("old", 4), ("default", 6)])
def test_a_loop_over_keys_and_a_directory_is_listed_when_they_have_defaults(app, default, count):
    app.put("a b c dir/x e f")
    app.delete("a b c dir/ e f")
    app.put("a b", default)
    app.put("c dir/x e f", "default")
    assert f"{count} changed" in app.undo("--overwrite")
    assert app.get("a b c dir/x e f") == ["old"] * 6


@pytest.mark.slow
@pytest.mark.parametrize("api", [2])
def test_a_loop_over_keys_and_a_directory_with_ttls_is_listed(app):
    app.ctl("mkdir", "@/dir", "--ttl=9000")
    app.put("a b c dir/x e f", "old", "--ttl=9000")
    app.delete("a b c dir/ e f")
    app.put("a b", "new", "--ttl=9000")
    assert "5 added" in app.undo()  # with the directory
    assert app.get("a c dir/x e f") == ["new", "old", "old", "old", "old"]


@pytest.mark.parametrize("api", [3])
def test_a_program_that_replaces_a_directory_ranks_below_accidents(app):
    routes = numbered("routes/", 4)
    app.put(f"{routes} config/a config/b a b c")
    app.txn("put a bad", "put b bad", "put c bad")
    app.delete("config/a config/b")
    for number in range(9):
        app.delete("routes/")
        app.put(routes, str(number))
    assert [one[:2] for one in app.listed("--accidents=2")] == [(3, "/"), (2, "/config/")]


@pytest.mark.parametrize("api", [3])
def test_a_slow_queue_does_not_crowd_out_a_small_import(app, monkeypatch):
    for module in (accidents, deletions):
        monkeypatch.setattr(module, "RUN_GAP_MS", -1)  # each job is a run of its own
    app.put("a b c")
    app.txn("put a bad", "put b bad", "put c bad")
    for job in numbered("jobs/", 6).split():
        app.put(job)
        app.delete(job)
    assert (3, "/") in [one[:2] for one in app.listed()]


@pytest.mark.parametrize("api", [3])
def test_runs_that_change_nothing_do_not_crowd_out_an_accident(app):
    app.put("real/a real/b")
    app.put("real/a real/b", "bad")
    for number in range(5):
        app.put(f"{number}/a {number}/b")
        app.ctl("del", "--prefix", f"@/{number}/")
        app.put(f"{number}/a {number}/b")
    assert [one[:2] for one in app.listed("--accidents=1")] == [(2, "/real/")]


@pytest.mark.slow
@both_apis
def test_the_list_says_what_it_leaves_out(app):
    keys = " ".join(f"{number:02}/a" for number in range(12))
    app.put(keys)
    app.delete(keys)
    assert "left out: 2. Raise --accidents" in app.log().err
    assert [one[0] for one in app.listed()] == [1] * 10 + [12]
    assert [one[0] for one in app.listed("--accidents=6")] == [1] * 12 + [12]
    assert "left out" not in app.log("--accidents=6").err


@pytest.mark.slow
@pytest.mark.parametrize("api", [3])
def test_the_count_omits_keys_that_the_command_skips(app):
    ended = app.lease()
    alive = app.lease()
    app.put("dir/a dir/written dir/finished")
    app.put("dir/ended", "old", f"--lease={ended}")
    app.put("dir/alive", "old", f"--lease={alive}")
    app.delete("dir/ dir/finished")
    app.put("dir/written", "new")
    app.ctl("lease", "revoke", ended)
    assert [one[0] for one in app.listed()] == [2]
    assert "2 added, 0 changed, 0 unchanged, 3 skipped" in app.undo()


@pytest.mark.slow
@pytest.mark.parametrize("api", [2])
def test_the_state_at_an_index_repairs_a_shortened_ttl(app):
    app.put("a b", "old", "--ttl=2592000")
    words = ["restore", "@/", "--from", app.url, f"--log-index={app.position()}", "--overwrite"]
    app.put("a", "old", "--ttl=600")
    assert "1 changed" in app.ctl(*words)
    assert json.loads(app.ctl("-o", "json", "get", "@/a"))["node"]["ttl"] > 2_591_000
    assert "0 to change" in app.ctl(*words)


@pytest.mark.slow
@pytest.mark.parametrize("api", [2])
def test_settings_return_and_finished_jobs_do_not(app):
    settings = " ".join(f"config/{number}" for number in range(5))
    app.put(settings)
    jobs = [f"queue/{number:020}" for number in range(15)]
    app.put(jobs[0])
    for number in range(14):
        app.put(jobs[number + 1])
        app.delete(jobs[number] + " config/" * (number == 7))
    assert "6 added" in app.undo()  # with the directory
    assert "14 skipped" in app.undo_all()
    assert (app.get(settings), app.get(" ".join(jobs[:14]))) == (["old"] * 5, [""] * 14)


@pytest.mark.slow
@both_apis
def test_a_key_returns_with_the_value_that_was_deleted(app):
    app.put("tmp db")
    app.delete("tmp")
    app.put("db", "new")
    app.delete("db")
    app.undo()
    assert app.get("tmp db") == ["old", "new"]


@pytest.mark.slow
@both_apis
def test_a_released_lock_stays_released_unless_all_is_given(app):
    app.put("a b c d e")
    app.put("lock", "held", "--ttl=9000" if app.api == 2 else f"--lease={app.lease()}")
    app.delete("lock a b c d e")
    assert "5 added" in app.undo()
    (line,) = [line for line in app.undo_all().splitlines() if line.startswith("!")]
    assert (line.startswith(f"! {app.root}/lock: "), app.get("lock")) == (True, [""])
    app.undo_all("--all")
    assert app.get("lock") == ["held"]


@pytest.mark.slow
@both_apis
def test_a_range_with_only_leased_keys_is_an_accident(app):
    app.put("a b c", "old", "--ttl=9000" if app.api == 2 else f"--lease={app.lease()}")
    app.delete("a b c")
    assert "3 added" in app.undo_all()


@pytest.mark.slow
@both_apis
def test_locks_stay_released_if_others_were_taken_meanwhile(app):
    limit = "--ttl=9000" if app.api == 2 else f"--lease={app.lease()}"
    app.put("a b c d", "held", limit)
    app.delete("a b")
    app.put("e", "held", limit)
    app.delete("c d")
    assert "0 to add, 0 to change, 0 unchanged, 4 skipped" in app.undo_all()


@pytest.mark.slow
@pytest.mark.parametrize("api", [2])
def test_a_range_with_only_compared_keys_is_an_accident(app):
    app.put("a b c")
    for name in "abc":
        app.ctl("rm", "--with-value=old", f"@/{name}")
    assert "3 added" in app.undo_all()


@pytest.mark.slow
@both_apis
def test_later_temporary_keys_do_not_make_a_loop_a_queue(app):
    app.put("a b c")
    app.delete("a b c")
    span = app.span()
    app.put("x y z")
    app.delete("x y z")
    app.log()
    assert "3 added" in app.ctl("restore", "@/", "--from", app.url, "--deleted", span)


@pytest.mark.slow
@pytest.mark.parametrize("api", [2])
def test_a_range_in_which_jobs_come_and_go_is_no_accident(app):
    jobs = [f"{number:020}" for number in range(7)]
    app.put(jobs[0])
    for done, new in pairwise(jobs):
        app.put(new)
        app.delete(done)
    assert "0 to add, 0 to change, 0 unchanged, 6 skipped" in app.undo_all()


@pytest.mark.slow
@pytest.mark.parametrize("api", [3])
def test_a_loop_in_one_namespace_leaves_out_the_deletions_in_another(app):
    app.root = "/registry/pods"
    app.put("shop/a shop/b other/a")
    app.delete("shop/a other/a shop/b")
    app.undo_all()
    assert app.get("shop/a shop/b other/a") == ["old", "old", ""]


@pytest.mark.slow
@pytest.mark.parametrize("api", [3])
def test_the_lock_of_a_closed_session_does_not_return(app):
    lease = app.lease()
    app.put("a")
    app.put(f"lock/{int(lease, 16):x}", "", f"--lease={lease}")
    app.delete("a")
    app.ctl("lease", "revoke", lease)
    assert "--without-lease" not in app.log().err
    assert "1 added, 0 changed, 0 unchanged, 1 skipped" in app.undo_all("--without-lease", "--all")


@pytest.mark.slow
@both_apis
def test_a_key_that_its_owner_has_deleted_since_stays_deleted(app):
    app.put("dir/a dir/b dir/done dir/again")
    app.delete("dir/ dir/done")
    app.put("dir/again")
    app.delete("dir/again")
    assert "2 skipped" in app.undo()
    assert app.get("dir/a dir/done dir/again") == ["old", "", ""]


@pytest.mark.slow
@both_apis
def test_overwritten_values_return_and_later_writes_stay(app):
    app.put("config/a config/b config/c config/d counter token")
    app.put("config/a config/b config/c config/d", "bad")
    app.put("counter config/d", "later")
    app.delete("token")
    words = app.listed()[-1][2]
    assert "3 changed" in app.undo()
    names = "config/a config/b config/c config/d counter token"
    assert app.get(names) == ["old", "old", "old", "later", "later", ""]
    assert "reverts later writes to 1 of" in app.ctl(*words, "--overwrite")
    assert app.get("config/d counter") == ["old", "later"]


@pytest.mark.slow
@both_apis
@pytest.mark.parametrize("is_deletion", [False, True])
@pytest.mark.parametrize("strays", ["primary", "primary hosts/a"])
def test_the_likeliest_command_leaves_single_changes_beside_a_loop(app, is_deletion, strays):
    settings = numbered("config/", 20)
    app.put(f"{settings} {strays}")
    if is_deletion:
        app.delete(f"{settings} {strays}")
    else:
        app.put(f"{settings} {strays}", "new")
    intended = app.get(strays)
    assert [one[0] for one in app.listed()[-2:]] == [20 + len(intended), 20]
    app.undo()
    assert (app.get(settings), app.get(strays)) == (["old"] * 20, intended)


@pytest.mark.slow
@both_apis
def test_a_loop_over_directories_is_one_accident(app):
    keys = " ".join(f"{number:02}/{name}" for number in range(12) for name in "abc")
    app.put(keys)
    app.delete(" ".join(f"{number:02}/" for number in range(12)))
    assert [one[0] for one in app.listed("--accidents=6")[:-1]] == [3 + (app.api == 2)] * 12
    app.undo()
    assert app.get(keys) == ["old"] * 36


@pytest.mark.slow
@both_apis
def test_the_range_in_the_row_of_a_run_restores_all_of_it(app):
    keys = " ".join(map(str, range(15)))
    app.put(keys)
    app.delete(keys)
    span = re.search(r"\d+\.\.\d+", app.log().out.splitlines()[-1])[0]
    assert "15 added" in app.ctl("restore", "@/", "--from", app.url, "--deleted", span)


@pytest.mark.slow
@pytest.mark.parametrize("api", [3])
def test_a_compared_txn_beside_a_loop_over_leased_keys_stays_whole(app):
    app.put("hosts/a hosts/b hosts/c", "old", f"--lease={app.lease()}")
    app.put("hosts/job result")
    app.delete("hosts/a")
    app.txn("del hosts/job", "put result done")
    app.delete("hosts/b hosts/c")
    assert "3 to add, 0 to change, 0 unchanged, 1 skipped" in app.undo_all("--dry-run")
    assert "3 added" in app.undo()
    assert app.get("hosts/job result") == ["", "done"]


@pytest.mark.slow
@pytest.mark.parametrize("api", [2])
@pytest.mark.parametrize("ttl_s", [600, 1])
def test_a_directory_with_a_wrong_ttl_is_permanent_again(app, ttl_s):
    app.put("dir/a dir/deep/b")
    app.ctl("updatedir", "@/dir", f"--ttl={ttl_s}")
    if ttl_s == 1:
        wait_until(lambda: app.get("dir/a") == [""], DEADLINE_S, "the expiry")
    app.undo()
    assert "ttl" not in json.loads(app.ctl("-o", "json", "ls", "@/dir"))["node"]
    assert app.get("dir/a dir/deep/b") == ["old", "old"]


@pytest.mark.slow
@both_apis
@pytest.mark.parametrize("name", ["a\tb\udcff'\"$%\\*\n", "*"])
def test_the_command_runs_as_printed(app, name):
    app.put(name)
    app.delete(name)
    assert "1 added" in app.undo()
    assert app.get(name) == ["old"]


@pytest.mark.slow
@pytest.mark.parametrize("api", [3])
def test_a_prefix_may_begin_with_a_dash(app):
    app.ctl("put", "--", "-key", "old")
    app.ctl("del", "--", "-key")
    wait_until_shipped([app.member], DEADLINE_S)
    app.root = "--"
    lines = app.log("-k").err.splitlines()
    assert "1 added" in app.ctl(*words_of(lines[-1])[1:])


@both_apis
def test_the_command_for_keys_without_a_common_prefix_runs_as_printed(tmp_path, api, capsys):
    with Member(Kind.ETCDPY, tmp_path / "member", f"--backup-url={tmp_path}/backup") as member:
        member.constants = QUICK
        member.start().wait_for_log("shipped a checkpoint")
        app = App((member, f"{tmp_path}/backup"), api, capsys)
        app.root = "*"  # all keys, as `etcdctl top` prints it
        keys = [f"{letter}-key" for letter in "abcdefghijkl"]
        for key in keys:
            app.ctl("set" if api == 2 else "put", key, "old")
        for key in keys:
            app.ctl("rm" if api == 2 else "del", key)
        words = words_of(app.log().err.splitlines()[-1])
        assert words[1:3] == ["restore", "/" if api == 2 else ""]
        assert "12 added" in app.undo()


@pytest.mark.parametrize("shell", ["sh", "bash"])
def test_any_bytes_survive_a_shell(shell):
    words = [os.fsdecode(bytes(range(1, 256))), "", "\n\n", "-\t1", "a b'!*", "é\n"]
    line = " ".join(map(shell_word, words))
    assert (line.isprintable(), words_of(f"etcdctl {line}", shell)[1:]) == (True, words)
