"""No background work is started where its failure could go unnoticed.

`etcdpy.base.tasks` supervises the tasks that it starts, all threads, and all callbacks of a loop
that `run_on_loop` runs. Anything else needs an owner that reads its result, and a row here.
"""

import ast
from collections import Counter

import pytest

from tests.style.files import name_of, nodes_of, python_files

#: These return a future that hides its exception, or they bypass the supervision.
UNSUPERVISED = {
    "create_task", "ensure_future", "Task", "run_coroutine_threadsafe", "run_in_executor",
    "DaemonThreads", "ThreadPoolExecutor", "ProcessPoolExecutor", "start_new_thread",
    "Runner", "new_event_loop", "run_forever", "run_until_complete", "set_exception_handler",
}  # fmt: skip

#: By file: the number of such calls, and how an exception is handled.
OWNED = {
    "server/backup/shipping/worker.py": (2, "the session awaits each job, and reports its failure"),
    "server/credentials/secret_files.py": (2, "the caller awaits the read"),
    "base/loops.py": (1, "the caller awaits it"),
    "base/system/process.py": (2, "sets up the supervised loop and its executor"),
    "base/tasks.py": (3, "the supervision itself"),
    "client/core/aio.py": (1, "the calls that wait for a health check read its result"),
    "client/core/aio_session.py": (1, "the calls that wait for the login read its result"),
    "client/core/aio_streams.py": (
        1,
        "`poll` reads the result of the opening, and `close` cancels it",
    ),
    "consensus/log_reader.py": (1, "`_end` reads the result in a supervised callback"),
    "cli/etcdctl/client/discovery.py": (1, "a lookup is one coroutine, whose error `find` reads"),
    "cli/etcdctl/commands/healing/check.py": (1, "`run` reads the result of each that has ended"),
    "cli/etcdctl/commands/healing/status.py": (1, "`map` raises the error of each probe"),
    "cli/etcdctl/commands/top/live.py": (1, "`_accept` reads the result of each fetch"),
    "cli/etcdctl/v2/importing.py": (1, "`import_snapshot` reads the result of each writer"),
    "cli/init/permission.py": (1, "`map` raises the error of each probe"),
    "server/embedded/control.py": (1, "`finish` passes it to the calling thread"),
    "server/embedded/instance.py": (7, "the instance's thread records it as the member's error"),
    "server/embedded/life_cycle.py": (2, "`_astop` reads the result"),
    "server/embedded/member_loop.py": (2, "the supervision of an embedded member"),
    "server/healing/value_exchange.py": (
        1,
        "the response says that there is no copy, and the peer retries",
    ),
    "http/server.py": (1, "`_served` logs it and responds with 500"),
    "server/restore/continuous/downloads.py": (
        1,
        "the caller reads the result of each download it needs",
    ),
    "cluster/peers/snapshot_stream.py": (1, "the transfer awaits the job"),
    "server/proxy/grpc/watch.py": (1, "`_run` awaits the permission check and fails the call"),
    "server/proxy/v2/group.py": (1, "`_done` logs it and ends the group's watches"),
    "server/proxy/v2/relay.py": (1, "the task is handed to `Server.keep`"),
    "cluster/snapshots/taking.py": (1, "`_run` logs it and ends the member"),
    "server/start/backup.py": (1, "`begin` is one coroutine, whose exception fails the restore"),
    "server/settings/sources.py": (1, "`_names_file` reads the result, unless the share hangs"),
    "server/member/member_startup.py": (1, "`start_serving` reads the result of the start"),
    "cli/restore/snapshot_command.py": (
        1,
        "a restore is one coroutine, whose exception ends the command",
    ),
    "cli/serve/v2_proxy.py": (1, "`_live` reads the result, which ends the proxy"),
    "server/restore/new_member.py": (
        1,
        "`begin` is one coroutine, whose exception ends the command",
    ),
    "server/engine/reader.py": (1, "the read is repeated on the loop, where it raises"),
    "http/tls/source_check.py": (2, "the check reads the result of each lookup, or cancels it"),
    "server/v3/gateway/streaming.py": (1, "`relay` reads the result"),
}


def called(node: ast.AST) -> str:
    """Return the last name of the function that a node calls, or "" if it is not a call."""
    if not isinstance(node, ast.Call):
        return ""
    name = getattr(node.func, "attr", None) or getattr(node.func, "id", "")
    is_runner = name == "run" and ast.unparse(node.func) in ("asyncio.run", "uvloop.run")
    return "Runner" if is_runner else name


@pytest.mark.slow
def test_each_task_and_future_is_supervised_or_has_an_owner() -> None:
    found = Counter(
        name_of(path).removeprefix("etcdpy/")
        for path in python_files("etcdpy")
        for node in nodes_of(path)
        if called(node) in UNSUPERVISED
    )
    expected = {name: count for name, (count, _) in OWNED.items()}
    assert dict(found) == expected, "use etcdpy.base.tasks.spawn, or name the owner in OWNED"


def test_members_and_clients_do_not_use_the_sleep_that_a_host_may_mock() -> None:
    commands = ("cli/etcdctl/", "cli/play/", "server/proxy/", "cli/serve/grpc_proxy")
    found = [
        name_of(path)
        for path in python_files("etcdpy")
        if not name_of(path).removeprefix("etcdpy/").startswith(commands)
        and "asyncio.sleep(" in path.read_text()
    ]
    assert not found, "use etcdpy.base.loops.sleep"


#: The code that never runs inside an embedded member, or that implements its loop.
OUTSIDE_MEMBERS = (
    "base/loops", "base/system/process", "cli/etcdctl/", "cli/play/", "cli/serve/grpc_proxy",
    "cli/serve/tcp_gateway", "cli/serve/v2_proxy", "client/", "server/embedded/", "server/proxy/",
    "testing/",
)  # fmt: skip
#: What a member may do directly on a loop that it shares with a host program.
HARMLESS = {"time", "create_future"}
ON_THE_SHARED_LOOP = {"get_running_loop", "get_event_loop", "to_thread", "create_task"}


def test_members_schedule_work_through_their_own_loop() -> None:
    found = []
    for path in python_files("etcdpy"):
        if name_of(path).removeprefix("etcdpy/").startswith(OUTSIDE_MEMBERS):
            continue
        attributes = [node for node in nodes_of(path) if isinstance(node, ast.Attribute)]
        harmless = {
            getattr(node.value, "func", None) for node in attributes if node.attr in HARMLESS
        }
        found += [
            f"{name_of(path)}:{node.lineno}"
            for node in attributes
            if node.attr in ON_THE_SHARED_LOOP and getattr(node.value, "id", "") == "asyncio"
            if node not in harmless
        ]
    assert not found, "use running_loop or to_thread from etcdpy.base.loops"


def test_each_spawned_task_is_kept() -> None:
    dropped = [
        f"{name_of(path)}:{node.lineno}"
        for path in python_files("etcdpy")
        for node in nodes_of(path)
        if isinstance(node, ast.Expr) and called(node.value) in ("spawn", "spawn_restarting")
        if isinstance(node.value.func, ast.Name)  # `Server.spawn` keeps its tasks
    ]
    assert not dropped, "the garbage collector can destroy a task that has no reference"
