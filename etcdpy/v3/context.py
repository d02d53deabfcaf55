"""What the services have in common: who is let in, and what waits for a result of the member.

`ServiceContext` is one for all services of a member.  `Unary` is a method of one message and one answer;
whatever refuses a call raises, and here it becomes a status.
Source: spec/v3/rpc.md sections 4 to 6: which check comes before which can be seen by clients.
"""

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from etcdpy.base.errors import EtcdError
from etcdpy.base.grpc_codes import Code
from etcdpy.credentials.simple_tokens import ANONYMOUS, Bearer, index_of
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import Method, RpcError
from etcdpy.mvcc.alarms import NOSPACE, AlarmRequest
from etcdpy.mvcc.auth.authorization import authorize_request
from etcdpy.mvcc.auth.users import Users
from etcdpy.mvcc.command import ALARM, Command
from etcdpy.mvcc.results import Result
from etcdpy.mvcc.slices import Work
from etcdpy.pb.base import Request
from etcdpy.pb.errors import (
    INVALID_TOKEN,
    NO_SPACE,
    OLD_AUTH_REVISION,
    REQUEST_TOO_LARGE,
    USER_EMPTY,
    V3Error,
)
from etcdpy.pb.wire import MalformedError
from etcdpy.v3.auth.token_log import TokenLog
from etcdpy.v3.backend import Backend
from etcdpy.v3.errors import NO_LEADER, NOT_CAPABLE, NOT_FOR_LEARNER, decode_error, rpc_error_of
from etcdpy.v3.headers import Headers
from etcdpy.v3.quota import cost_of
from etcdpy.v3.request_keys import find_keys
from etcdpy.v3.responses import PIECE_BYTES, Body, encode_result, maybe_encode_short
from etcdpy.v3.scheduler import Scheduler

#: What etcd's log adds to a client's message, which counts as a part of it.
ENVELOPE_BYTES: Final = 16


class ServiceContext:
    """Lets calls in, hands their commands on, and sends results back."""

    __slots__ = ("_token_log", "backend", "headers", "keys", "scheduler")

    def __init__(self, backend: Backend, scheduler: Scheduler) -> None:
        self.backend = backend
        self.headers = Headers(backend)
        self.keys = backend.keys
        self.scheduler = scheduler
        self._token_log = TokenLog()

    def admit(self, call: Call, *, is_for_learners: bool = False) -> None:
        """Refuse a call that the member can't serve as it stands.  Raises: RpcError."""
        backend = self.backend
        if not backend.is_capable:
            raise RpcError(Code.UNAVAILABLE, NOT_CAPABLE)
        if not is_for_learners and backend.is_learner:
            raise RpcError(Code.UNAVAILABLE, NOT_FOR_LEARNER)
        if call.head.requires_leader and not backend.raft.leader_id:
            raise RpcError(Code.UNAVAILABLE, NO_LEADER)

    # Who asks

    def identify(self, call: Call) -> Bearer:
        """Return who asks, where there is authentication.  Raises: RefusedError for a bad token.

        Without a token it is whom the client's certificate names.
        """
        token = call.head.token
        if token is not None:
            bearer = self.backend.tokens.find(token)
            if bearer is None:
                if not self.is_login_pending(
                    call
                ):  # otherwise it is checked again after a read index
                    self._token_log.reject(token)
                raise V3Error(INVALID_TOKEN)
            return bearer
        names = call.certificate_names
        if not names:
            return ANONYMOUS
        # One without a name is somebody all the same.
        return Bearer(names[0].encode(), 0 if names[0] else self.users.revision)

    def describe(self, call: Call) -> dict[str, bytes]:
        """Return the key and the user of a slow call, for the log."""
        details = find_keys(call.head.path, call.request)
        try:
            user = self.identify(call).user if self.users.is_enabled else b""
        except V3Error:  # the token has expired meanwhile, or was never valid
            user = b""
        if user:
            details["user"] = user
        return details

    @property
    def users(self) -> Users:
        """The users; to be taken anew for each call."""
        return self.keys.store.users

    def is_login_pending(self, call: Call) -> bool:
        """Tell whether a call's token names a login that this member may have to apply yet."""
        return index_of(call.head.token or b"") > self.backend.raft.applied

    def authorize(self, call: Call, request: Request) -> None:
        """Refuse what the caller may not see, where there is authentication.

        Raises: RefusedError.
        """
        store = self.keys.store
        if store.users.is_enabled:
            user, auth_revision = self.identify(call)
            authorize_request(store, request, user, auth_revision)
            if 0 < auth_revision < store.users.revision:  # also where no right is needed
                raise V3Error(OLD_AUTH_REVISION)

    def check_root(self, call: Call) -> None:
        """Let only those pass who may do everything.  Raises: RefusedError."""
        if self.users.is_enabled:
            self.users.check_root(self.identify(call).user)

    def check_user(self, call: Call) -> None:
        """Reject an anonymous call if authentication is enabled.  Raises: RefusedError."""
        if self.users.is_enabled:
            self.get_user(call)

    def get_user(self, call: Call) -> Bearer:
        """Return the caller, who must have a name.  Raises: RefusedError.

        A certificate without a common name is not enough: a gRPC proxy presents one on behalf of
        all its anonymous clients.
        """
        bearer = self.identify(call)
        if not bearer.user:
            raise V3Error(USER_EMPTY)
        return bearer

    def as_root(self, call: Call, go_on: Callable[[], None]) -> None:
        """Continue only if the caller has the role root, or authentication is disabled.

        This is for commands that are not authorized when they are applied.  They can't be: members
        propose them without a user, and old log entries must keep their result.  The check waits
        for a read index, so a member that lags does not go by a role that was revoked.
        Raises: EtcdError, RpcError.
        """
        if self.users.is_enabled:
            self.after_read_index(call, partial(self._continue_as_root, call, go_on))
        else:
            go_on()

    def _continue_as_root(self, call: Call, go_on: Callable[[], None]) -> None:
        self.check_root(call)
        go_on()

    def check_quota(self, call: Call, request: Request) -> bool:
        """Tell whether there is space for a write.

        Else an alarm is raised, and the call refused once that is known everywhere.
        Raises: EtcdError.
        """
        backend, cost = self.backend, cost_of(request)
        quota = backend.limits.keys_bytes
        if not cost or not quota or backend.size.may_take(cost, quota) or not backend.has_alarms:
            return True
        if (NOSPACE, backend.member_id) in self.keys.store.alarms.active:
            raise V3Error(NO_SPACE)
        self.authorize(
            call, request
        )  # the alarm stops all writes: only a permitted write raises it
        alarm = AlarmRequest(backend.member_id, NOSPACE, is_on=True)
        backend.propose(Command(ALARM, alarm), _Full(self, call))
        return False

    def after_read_index(self, call: Call, go_on: Callable[[], None]) -> None:
        """Go on once all is applied that was acknowledged until now.  Raises: EtcdError.

        What `go_on` raises is what the client is told.
        """
        self.backend.linearize(_Deferred(self, call, go_on))

    def propose(self, call: Call, command: Command) -> None:
        """Have a command applied, and answer with its result.  Raises: EtcdError."""
        self.propose_for(Proposal(self, call), command)

    def propose_for(self, proposal: "Proposal", command: Command) -> None:
        """Do what `propose` does for another kind of proposal."""
        if len(command.message) + ENVELOPE_BYTES > self.backend.limits.write_bytes:
            raise V3Error(REQUEST_TOO_LARGE)
        if self.users.is_enabled:
            command.user, command.auth_revision = self.identify(proposal.call)
        self.backend.propose(command, proposal)

    def respond(self, call: Call, result: Result) -> None:
        """Answer a call of KV with its result, at once or slice by slice."""
        header = self.headers.at(result.revision)
        fields = maybe_encode_short(result)
        if fields is not None:
            call.reply(header + fields)
        else:
            self.scheduler.add(ResponseJob(call, encode_result(result, header)))


class Unary(Method):
    """A method of one message: `answer` does it, or raises what the client is told."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context

    def on_message(self, call: Call, message: bytes) -> None:
        """Take the message."""
        try:
            try:
                self.handle_request(call, message)
            except V3Error as error:
                if error.kind is not INVALID_TOKEN or not self._context.is_login_pending(call):
                    raise
                # Whoever has logged in elsewhere just now waits until that is known here.
                self._context.after_read_index(call, partial(self.handle_request, call, message))
        except EtcdError as error:
            raise rpc_error_of(error) from None
        except MalformedError as error:
            raise decode_error(error) from None

    def handle_request(self, call: Call, message: bytes) -> None:
        """Answer now or later.  Raises: EtcdError, MalformedError, RpcError."""
        raise NotImplementedError

    def describe(self, call: Call) -> dict[str, bytes]:
        """Return the key and the user of a slow call."""
        return self._context.describe(call)


class Proposal:
    """A call that waits for what comes of its command."""

    __slots__ = ("_had_leader", "call", "context")

    def __init__(self, context: ServiceContext, call: Call) -> None:
        self.context = context
        self.call = call
        self._had_leader = context.backend.raft.leader_id != 0

    def done(self) -> bool:
        """Tell whether nobody waits any more."""
        return self.call.is_over

    def set_result(self, result: Any, /) -> None:
        """Answer.  Whoever calls this applies the log: no error may reach it."""
        try:
            self.finish(result)
        except Exception as error:
            self.call.fail_with_error(error)

    def finish(self, result: Result) -> None:
        """Answer with the result."""
        self.context.respond(self.call, result)

    def set_exception(self, error: EtcdError, /) -> None:
        """Tell why there is no result.

        What nobody could have taken, for there was no leader, has not been done: clients may try
        that again.
        """
        failure = rpc_error_of(error)
        if (
            failure.code == Code.UNAVAILABLE
            and not self._had_leader
            and not self.context.backend.raft.leader_id
        ):
            failure = RpcError(Code.DEADLINE_EXCEEDED, "context deadline exceeded")
        self.call.fail_with_error(failure)


class _Full(Proposal):
    """A call that was refused for want of space: it is told when the alarm is on."""

    __slots__ = ()

    def finish(self, _result: Result) -> None:
        """Tell it."""
        raise rpc_error_of(V3Error(NO_SPACE))


class Waiting:
    """A call that waits until the member holds all that was acknowledged before it came.

    Hand it to `Backend.linearize`; `go_on` answers then.
    """

    __slots__ = ("_is_told", "call", "context")

    def __init__(self, context: ServiceContext, call: Call) -> None:
        self.context = context
        self.call = call
        self._is_told = False

    def go_on(self) -> None:
        """Answer now or later.  Raises: EtcdError, RpcError."""
        raise NotImplementedError

    def done(self) -> bool:
        """Tell whether nobody waits any more."""
        return self._is_told or self.call.is_over

    def set_result(self, _index: int, /) -> None:
        """Go on.  Whoever calls this drives consensus: no error may reach it."""
        self._is_told = True
        try:
            self.go_on()
        except EtcdError as error:
            self.call.fail_with_error(rpc_error_of(error))
        except Exception as error:
            self.call.fail_with_error(error)

    def set_exception(self, error: EtcdError, /) -> None:
        """Tell why nobody knows what is current."""
        self.call.fail_with_error(rpc_error_of(error))


class _Deferred(Waiting):
    """A call that goes on with a function."""

    __slots__ = ("_go_on",)

    def __init__(self, context: ServiceContext, call: Call, go_on: Callable[[], None]) -> None:
        super().__init__(context, call)
        self._go_on = go_on

    def go_on(self) -> None:
        self._go_on()


class ResponseJob:
    """A call whose answer is being measured; then it is sent as its client takes it."""

    __slots__ = ("_call", "_work")

    def __init__(self, call: Call, work: Work[Body]) -> None:
        self._call = call
        self._work = work

    def step(self) -> bool:
        """Do a slice, and tell whether there is more."""
        if self._call.is_over:
            return False
        try:
            next(self._work)
        except StopIteration as done:
            self._send(done.value)
            return False
        except EtcdError as error:
            self._call.fail_with_error(rpc_error_of(error))
            return False
        except Exception as error:
            self._call.fail_with_error(error)
            return False
        return True

    def _send(self, body: Body) -> None:
        if body.size <= PIECE_BYTES:
            self._call.reply(b"".join(body.pieces()))
        else:
            self._call.reply_parts(body.size, body.pieces())
