"""The option `--stall-members`, which finds the tests that fail when a member is slow.

Each worker has a helper process (`stall_process`), and tells it about the etcdpy members that it
starts and about those that a test stops itself.
"""

import os
import signal
import socket
import threading
from collections.abc import Iterator

import pytest

from tests.harness import stall_process, templates
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--stall-members",
        action="store_true",
        help=f"stop member processes at random moments for {stall_process.STALL_S:g} s",
    )
    parser.addoption("--stall-seed", default="0", help="the seed of --stall-members")


@pytest.fixture(scope="session", autouse=True)
def stalled_members(pytestconfig: pytest.Config) -> Iterator[None]:
    if not pytestconfig.getoption("stall_members"):
        yield
        return
    seed = f"{pytestconfig.getoption('stall_seed')}/{os.environ.get('PYTEST_XDIST_WORKER', '')}"
    ours, its = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with its:
        arguments = [stall_process.__file__, seed, str(its.fileno())]
        helper = templates.spawn(arguments, pass_fds=[its.fileno()])
    with ours, pytest.MonkeyPatch.context() as patches:
        ours.settimeout(DEADLINE_S)
        _report_members(ours, patches)
        yield
        ours.shutdown(socket.SHUT_RDWR)  # a forked child may still have a copy
    helper.wait(DEADLINE_S)


def _report_members(channel: socket.socket, patches: pytest.MonkeyPatch) -> None:
    launch = Member.launch
    send_signal = Member.send_signal
    lock = threading.Lock()

    def tell(verb: bytes, member: Member) -> None:
        if member.kind is Kind.ETCDPY:
            with lock:
                channel.send(b"%b %d" % (verb, member.pid))
                channel.recv(1)

    def launch_and_tell(member: Member) -> None:
        launch(member)
        tell(stall_process.ADD, member)

    def tell_and_signal(member: Member, number: signal.Signals) -> None:
        if number == signal.SIGSTOP:
            tell(stall_process.DROP, member)
        send_signal(member, number)
        if number == signal.SIGCONT:
            tell(stall_process.ADD, member)

    patches.setattr(Member, "launch", launch_and_tell)
    patches.setattr(Member, "send_signal", tell_and_signal)
