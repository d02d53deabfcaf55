"""Every command of every table gets each kind of mistake, and must fail before it does anything.

The handlers are replaced, so a command line that passes the checks only records that it ran.
"""

import re
import shlex
from collections.abc import Callable
from importlib import import_module
from typing import NamedTuple

import pytest

from etcdpy.cli import main as etcdpy_main
from etcdpy.cli.common import command as offline
from etcdpy.cli.etcdctl import etcdctl, etcdutl
from etcdpy.cli.etcdctl.errors import CtlError
from etcdpy.cli.etcdctl.parsing import command_table
from etcdpy.cli.etcdctl.v2 import command_table as v2_table
from etcdpy.cli.etcdctl.v2 import etcdctl as v2_etcdctl
from etcdpy.cli.restore import snapshot_command
from etcdpy.cli.serve import grpc_proxy_command, tcp_gateway
from etcdpy.server.settings.sources import UsageError

#: A command is exempt from the rule only if its last word is one of these.
READS = {
    *("get", "ls", "list", "count", "du", "history", "diff", "export", "watch", "exec-watch"),
    *("top", "status", "health", "cluster-health", "hashkv", "timetolive", "v2store", "verify"),
    *("log", "help", "options", "version", "bash", "fish", "powershell", "words", "zsh"),
}
#: A flag may be empty only if it ends like this. A command that needs such a value fails without.
OPTIONAL = (
    *("user", "password", "cert", "key", "key-file", "wal-dir", "timeline", "cluster-token"),
    *("backup-url", "mail-to", "accept"),  # an empty value turns these features of `init` off
)
#: Texts from which each flag's parser accepts two.
SAMPLES = ("1", "2", "1s", "2s", "/a", "/b", "14:01", "14:02", "1" * 16, "2" * 16)


class Row(NamedTuple):
    program: str
    command: object
    usage: str

    @property
    def names(self):
        """The names of all arguments that the usage has."""
        if self.program == "etcdpy":
            return self.usage.split()
        return re.findall(r"[<\[](?!options\])([^>\]]+)", self.usage)

    def line(self, *flags, arguments=None):
        words = ["x"] * len(self.names) if arguments is None else arguments
        required = []
        if self.program == "etcdutl":
            typed = " ".join(flags)
            names = etcdutl._REQUIRED.get(self.command.name, ())
            required = [f"--{name}=x" for name in names if f"--{name}=" not in typed]
        return [*self.command.name.split(), *flags, *required, *words]


def offline_commands():
    for place in etcdpy_main.OFFLINE_COMMANDS.values():
        module, _, name = place.partition(":")
        yield getattr(import_module(f"etcdpy.cli.{module}"), name)
    yield offline.Command("snapshot restore", "FILE", "", "", snapshot_command.FLAGS, print)


TABLES = {"v3": command_table.COMMANDS, "v2": v2_table.COMMANDS, "etcdutl": etcdutl.COMMANDS}
ROWS = [
    *(
        Row(program, command, command.arguments)
        for program, commands in TABLES.items()
        for command in commands
        if command.handler and command.handler != "etcdutl.reject_save"
    ),
    *(Row("etcdpy", command, command.argument_name) for command in offline_commands()),
]
CHANGING = [row for row in ROWS if row.command.name.split()[-1] not in READS]
GROUPS = [
    (program, command.name)
    for program, commands in TABLES.items()
    for command in commands
    if not command.handler
]


class Outcome(NamedTuple):
    has_run: bool
    code: int
    error: str


@pytest.fixture
def attempt(monkeypatch, capsys) -> Callable[..., Outcome]:
    runs = []

    def handler(_):
        runs.append(True)
        return 0

    monkeypatch.setattr(etcdctl, "load_handler", lambda _: handler)
    monkeypatch.setattr(v2_etcdctl, "load_handler", lambda _: handler)
    monkeypatch.setattr(etcdutl, "_load_handler", lambda _: handler)
    commands = {command.name: command for command in offline_commands()}

    def run_etcdpy(words):
        command = commands.get(" ".join(words[:2])) or commands[words[0]]
        if words[0] != "snapshot":
            return offline.run(command._replace(run=handler), words, print)
        _, member_flags = snapshot_command.split(words)
        return 1 if member_flags else handler(None)  # a member rejects any argument

    programs = {"v3": etcdctl.run, "v2": v2_etcdctl.run, "etcdutl": etcdutl.run}

    def attempt(program, words):
        runs.clear()
        try:
            code = programs.get(program, run_etcdpy)(words)
        except (CtlError, UsageError) as error:
            capsys.readouterr()
            return Outcome(bool(runs), getattr(error, "code", 2), str(error))
        return Outcome(bool(runs), code, capsys.readouterr().err)

    return attempt


def two_values(flag):
    if flag.is_boolean:
        return ["true", "false"]
    texts = []
    for text in SAMPLES:
        try:
            flag.parse(text)
        except ValueError:
            continue
        texts.append(text)
    assert len(texts) > 1, f"add two values of --{flag.name} to SAMPLES"
    return texts[:2]


def may_be_empty(row, flag):
    if (row.command.name, flag.name) == ("copy-v2", "dest-prefix"):  # it removes the v2 prefix
        return True
    return flag.name.endswith(OPTIONAL) and flag.name != "new-user-password"


def mistakes_of(row):
    """Yield each wrong command line, with the text that its error must have."""
    right = ["x"] * len(row.names)
    if "..." not in row.usage:
        yield row.line(arguments=[*right, "extra"]), ""
    for position, name in enumerate(row.names):
        if name not in ("value", "proposal") and "exec-command" not in name:
            yield row.line(arguments=[*right[:position], "", *right[position + 1 :]]), ""
    for flag in row.command.flags:
        if not may_be_empty(row, flag):
            yield row.line(f"--{flag.name}="), flag.name
        if not isinstance(flag.default, tuple):
            flags = [f"--{flag.name}={text}" for text in two_values(flag)]
            yield row.line(*flags), f"--{flag.name} is given twice"


@pytest.mark.parametrize("row", CHANGING, ids=lambda row: f"{row.program} {row.command.name}")
def test_a_command_that_changes_something_rejects_each_kind_of_mistake(row, attempt):
    assert attempt(row.program, row.line()) == (True, 0, "")
    for words, reason in mistakes_of(row):
        has_run, code, error = attempt(row.program, words)
        assert (has_run, code != 0, reason in error) == (False, True, True), (words, error)


@pytest.mark.parametrize(
    "name",
    ["snapshot restore", *(row.name for row in offline_commands() if row.takes_member_flags)],
)
def test_the_member_flags_that_describe_a_new_directory_obey_the_rule(
    name, tmp_path, monkeypatch, capsys
):
    monkeypatch.chdir(tmp_path)
    urls = ("http://a:1", "http://b:1")
    for flag in (
        "data-dir",
        "name",
        "initial-cluster",
        "initial-advertise-peer-urls",
        "config-file",
    ):
        for texts, error in (([""], "is empty"), (urls, "is given twice")):
            words = [*name.split(), "source", *(f"-{flag}={text}" for text in texts)]
            assert etcdpy_main._run(words, {}) == 2, words
            assert f"--{flag} {error}" in capsys.readouterr().err


@pytest.mark.parametrize(("program", "group"), GROUPS)
@pytest.mark.parametrize("word", ["nothing", ""])
def test_an_unknown_subcommand_is_an_error_that_names_the_right_ones(program, group, word, attempt):
    has_run, code, error = attempt(program, [group, word, "x"])
    assert (has_run, code != 0) == (False, True)
    names = [row.last_word for row in TABLES[program] if row.name.startswith(f"{group} ")]
    assert f"its commands are: {', '.join(names)}" in error


@pytest.mark.parametrize(
    ("program", "line", "meant"),
    [
        ("v3", "user remove bob", "delete"),
        ("v3", "snapshot backup f", "save"),
        ("v3", "member lsit", "list"),
        ("v2", "user delete bob", "remove"),
        ("v2", "updat /a 1", "update"),
        ("etcdutl", "snapshot restroe f", "restore"),
        ("etcdutl", "snapshto restore f", "snapshot"),
    ],
)
def test_the_error_suggests_the_command_that_was_meant(program, line, meant, attempt):
    assert f"Did you mean this?\n\t{meant}" in attempt(program, line.split()).error


@pytest.mark.parametrize("proxy", [tcp_gateway, grpc_proxy_command])
def test_a_proxy_has_no_subcommand_but_start(proxy, capsys):
    assert proxy.run(["strat"]) == 1
    assert "Did you mean this?\n\tstart" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("program", "line"),
    [
        ("v3", "--endpoints a --command-timeout 1s put k '' --endpoints b --command-timeout 2s"),
        ("v3", "put k v --ttl 5 --ttl 5 --user ''"),
        ("v3", "del '' --prefix"),
        ("v3", "del '' --from-key"),
        ("v3", "restore '' --prefix --rev 2"),
        ("v3", "role grant-permission app read '' --prefix"),
        ("v3", "lock name -- printf '%s%s' '' ''"),
        ("v3", "snapshot restore f --wal-dir '' --initial-cluster-token ''"),
        ("v2", "set /a ''"),
        ("v2", "user grant ann --roles a --roles b"),
        ("etcdpy", "init prod --backup-url '' --mail-to ''"),
        ("etcdpy", "restore url --name a --name a --wal-dir '' --cert-file '' --discovery ''"),
        ("etcdpy", "import old --log-level info --log-level debug --initial-cluster-token ''"),
    ],
)
def test_what_scripts_rely_on_still_runs(program, line, attempt):
    assert attempt(program, shlex.split(line)) == (True, 0, "")


#: By program: each form of a command that the READMEs of etcd's tools show, with our own names.
DOCUMENTED = {
    "v3": """
        put k v; put k; put k v --lease=1f; put k --ignore-value; put k v --ignore-lease
        put k v --prev-kv; put k -- -v; put -- k -v; put k 'a b c'
        get k; get k1 k3; get --from-key ''; get --from-key k
        del k; del --prev-kv k; del --from-key k; del --prefix k; txn; txn -i; compaction 9
        watch; watch k; watch -i; watch k -- echo a b; watch -- echo a b
        lease grant 60; lease revoke 1f; lease list; lease keep-alive 1f
        lease timetolive 1f; lease timetolive 1f --write-out=json --keys
        member add m --peer-urls=https://m:1; member update 1f --peer-urls=https://m:1
        member remove 1f; member list; -w table member list
        endpoint health; endpoint --cluster health; -w table endpoint --cluster status
        endpoint hashkv --cluster; endpoint hash --cluster -w json
        alarm disarm; alarm list; --endpoints=a:1,b:1 defrag; defrag --cluster
        snapshot save f; --endpoints a:1 move-leader 1f
        downgrade validate 3.5; downgrade enable 3.5; downgrade cancel
        lock l; lock l echo a b; lock l etcdctl put k v; elect e v; elect -l e
        auth enable; auth disable; --user=root:pw role add r; role get r; role delete r; role list
        role grant-permission r readwrite k; role grant-permission --prefix r readwrite k/
        role revoke-permission r k; user add u; user add u:pw; user get u; user delete u
        user list; user passwd u; user grant-role u r; user revoke-role u r
        make-mirror b:1; version; check perf --load=s
        check datascale --load=s --auto-compact=true --auto-defrag=true
    """,
    "v2": """
        set /a 'b c'; set /a b --ttl 60; set /a b --swap-with-value 'c d'
        set /a b --swap-with-index 3; mk /a b; mk --in-order /a b; mkdir /a; update /a b; setdir /a
        get /a; -o extended get /a; ls; ls /a; ls --recursive; ls -p
        rm /a; rmdir /a; rm /a --dir; rm /a --recursive; rm /a --with-value b; rm /a --with-index 3
        watch /a; watch /a --forever; exec-watch /a -- sh -c env
        exec-watch --recursive /a -- sh -c env; --endpoint http://a:1,http://b:1 set a b
        --discovery-srv example.org set a b
    """,
    "etcdutl": """
        defrag --data-dir d; snapshot status f; --write-out=json snapshot status f; version
        hashkv f; --write-out=table hashkv f
        snapshot restore f --name m --initial-cluster m=http://m:1 --initial-cluster-token t
        snapshot restore f --initial-advertise-peer-urls http://m:1
    """,
}


@pytest.mark.parametrize("program", DOCUMENTED)
def test_the_usages_that_etcd_documents_pass(program, attempt):
    for line in re.split(r"[;\n]", DOCUMENTED[program].strip()):
        assert attempt(program, shlex.split(line)) == (True, 0, ""), line
