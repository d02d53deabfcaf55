"""A v3 call that changes root's password while both APIs have one root.

`server.access.root` explains the order of the two halves.
"""

from etcdpy.base.go.grpc_codes import Code
from etcdpy.base.tasks import spawn
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import RpcError
from etcdpy.mvcc.auth.requests import UserRequest
from etcdpy.mvcc.command import USERS, Command
from etcdpy.mvcc.results import Result
from etcdpy.server.access.root.one_root import OneRoot
from etcdpy.server.v3.context import Proposal, ServiceContext
from etcdpy.server.v3.errors import fail_call
from etcdpy.server.v3.waiters import wait_for_read_index


def change_in_both_apis(
    context: ServiceContext, call: Call, request: UserRequest, one_root: OneRoot
) -> None:
    """Give root the hash in `request`, first in v2 and then in v3, and respond."""
    # The call holds the task, because the event loop keeps only a weak reference.
    call.state = spawn(_change(context, call, request, one_root), "change of root's password")


async def _change(
    context: ServiceContext, call: Call, request: UserRequest, one_root: OneRoot
) -> None:
    try:
        # v3 authorizes a command when it is applied, which would be too late for v2's half.
        await wait_for_read_index(context.backend)
        context.check_root(call)
        await one_root.set_v2_password(request.secret.decode(), call)
        context.propose_for(_SecondHalf(context, call, one_root), Command(USERS, request))
    except Exception as error:
        fail_call(call, error)
    finally:
        call.state = None  # break a reference cycle: the task refers to the call


class _SecondHalf(Proposal):
    """Waits until v3 has the password, and reports success if v2 still has it too."""

    __slots__ = ("_one_root",)

    def __init__(self, context: ServiceContext, call: Call, one_root: OneRoot) -> None:
        super().__init__(context, call)
        self._one_root = one_root

    def finish(self, result: Result) -> None:
        """Respond. Raises: RpcError."""
        if conflict := self._one_root.find_conflict():
            raise RpcError(Code.ABORTED, f"etcdserver: {conflict}")
        super().finish(result)
