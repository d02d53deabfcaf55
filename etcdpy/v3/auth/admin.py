"""Who may do what touches a whole member: those with the role root, where there is authentication.

Source: spec/v3/auth.md section 4: these methods refuse in words and with a code of their own.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final

from etcdpy.base.grpc_codes import Code
from etcdpy.http.grpc.calls import Call
from etcdpy.http.grpc.methods import RpcError
from etcdpy.pb.errors import (
    INVALID_TOKEN,
    PERMISSION_DENIED,
    USER_EMPTY,
    USER_NOT_FOUND,
    ErrorKind,
    V3Error,
)
from etcdpy.v3.context import ServiceContext

_MESSAGES: Final[Mapping[ErrorKind, str]] = {
    USER_EMPTY: "auth: user name is empty",
    USER_NOT_FOUND: "auth: user not found",
    PERMISSION_DENIED: "auth: permission denied",
    INVALID_TOKEN: "auth: invalid auth token",
}


def as_admin(context: ServiceContext, call: Call, go_on: Callable[[], None]) -> None:
    """Go on for those who may do everything; others are told so in these methods' own words.

    Whoever has logged in elsewhere just now waits until that is known here.
    Raises: EtcdError, RpcError.
    """
    if context.users.is_enabled and context.is_login_pending(call):
        context.after_read_index(call, partial(_check_root, context, call, go_on))
    else:
        _check_root(context, call, go_on)


def _check_root(context: ServiceContext, call: Call, go_on: Callable[[], None]) -> None:
    try:
        context.check_root(call)
    except V3Error as error:
        raise RpcError(Code.UNKNOWN, _MESSAGES[error.kind]) from None
    go_on()
