"""Defines a method of a blocking class from its asyncio twin: `get = blocking(AsyncX.get)`.

The twin runs with the blocking object as `self`, so it may use only attributes that both classes
have, and await only a `Runtime`. Its class is named like the blocking one, with `Async` in front.
"""

import inspect
from collections.abc import Callable, Coroutine
from functools import update_wrapper
from types import FunctionType
from typing import Any, Concatenate, ParamSpec, TypeVar

from etcdpy.client.runtime import finish

_P = ParamSpec("_P")
_T = TypeVar("_T")
_A = TypeVar("_A")


def blocking(
    twin: Callable[Concatenate[Any, _P], Coroutine[Any, Any, _T]],
) -> Callable[Concatenate[Any, _P], _T]:
    """Return a method that runs a coroutine method to completion."""
    return converting(twin, finish)


def converting(
    twin: Callable[Concatenate[Any, _P], _A], convert: Callable[[_A], _T]
) -> Callable[Concatenate[Any, _P], _T]:
    """Return a method with the twin's parameters and docstring, which converts the twin's result.

    If `convert` is a class, it becomes the method's return type.
    """
    # A copy under the blocking class's name, which Python's errors for wrong arguments show.
    body = FunctionType(twin.__code__, twin.__globals__, None, twin.__defaults__, twin.__closure__)
    body.__kwdefaults__ = twin.__kwdefaults__
    body.__qualname__ = twin.__qualname__.removeprefix("Async")

    def method(self: Any, /, *args: _P.args, **kwargs: _P.kwargs) -> _T:
        return convert(body(self, *args, **kwargs))

    body.__doc__ = twin.__doc__
    body.__annotations__ = dict(twin.__annotations__)
    if isinstance(convert, type):
        body.__annotations__["return"] = convert
    update_wrapper(method, body)
    # From Python 3.12 on, `Mock(spec=Client)` would follow `__wrapped__` and make an AsyncMock.
    del vars(method)["__wrapped__"]
    vars(method)["__signature__"] = inspect.signature(body)
    return method
