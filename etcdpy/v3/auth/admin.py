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
from etcdpy.v3.context import Desk

_WORDS: Final[Mapping[ErrorKind, str]] = {
    USER_EMPTY: "auth: user name is empty",
    USER_NOT_FOUND: "auth: user not found",
    PERMISSION_DENIED: "auth: permission denied",
    INVALID_TOKEN: "auth: invalid auth token",
}


def as_operator(desk: Desk, call: Call, go_on: Callable[[], None]) -> None:
    """Go on for those who may do everything; others are told so in these methods' own words.

    Whoever has logged in elsewhere just now waits until that is known here.
    Raises: EtcdError, RpcError.
    """
    if desk.users.is_enabled and desk.may_come(call):
        desk.when_current(call, partial(_let_pass, desk, call, go_on))
    else:
        _let_pass(desk, call, go_on)


def _let_pass(desk: Desk, call: Call, go_on: Callable[[], None]) -> None:
    try:
        desk.check_root(call)
    except V3Error as error:
        raise RpcError(Code.UNKNOWN, _WORDS[error.kind]) from None
    go_on()
