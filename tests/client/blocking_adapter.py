"""Gives `AsyncClient` and its objects the interface of `Client`, so that one test covers both."""

import asyncio
import inspect
import threading

from tests.harness.deadlines import scaled

DEADLINE_S = scaled(120)


class LoopRunner:
    """A standard asyncio event loop in a thread. `errors` are those that no task has handled."""

    def __init__(self):
        self.errors = []
        self.loop = asyncio.SelectorEventLoop()
        self.loop.set_exception_handler(lambda _, context: self.errors.append(context))
        self._thread = threading.Thread(target=self.loop.run_forever, daemon=True)
        self._thread.start()

    def run(self, coroutine):
        return asyncio.run_coroutine_threadsafe(_outcome(coroutine), self.loop).result(DEADLINE_S)()

    def close(self):
        """Stop the loop, and fail if a task or an error is left."""

        async def others():
            tasks = asyncio.all_tasks() - {asyncio.current_task()}
            return (await asyncio.wait(tasks, timeout=scaled(5)))[1] if tasks else set()

        left = self.run(others())
        self.loop.call_soon_threadsafe(self.loop.stop)
        self._thread.join()
        self.loop.close()
        assert not left
        assert not self.errors


async def _outcome(coroutine):
    """Return a function that returns or raises what the coroutine did.

    A concurrent future would replace an exception of the exact type TimeoutError.
    """
    try:
        value = await coroutine
    except Exception as error:
        errors = [error]

        def fail():
            raise errors.pop()

        return fail
    return lambda: value


class Blocking:
    """Runs the methods of `wrapped` in the loop and awaits their results.

    Results whose class is named `Async...` are wrapped in turn.
    """

    def __init__(self, wrapped, runner):
        self.wrapped = wrapped
        self.runner = runner

    def __getattr__(self, name):
        value = getattr(self.wrapped, name)
        if not inspect.ismethod(value):
            return self._wrap(value)
        return lambda *args, **kwargs: self._call(value, *args, **kwargs)

    def __enter__(self):
        return self._call(self.wrapped.__aenter__)

    def __exit__(self, *details):
        return self._call(self.wrapped.__aexit__, *details)

    def __iter__(self):
        return self

    def __next__(self):
        try:
            return self._call(self.wrapped.__anext__)
        except StopAsyncIteration:
            raise StopIteration from None

    def __repr__(self):
        return repr(self.wrapped).replace("Async", "")

    def _call(self, method, *args, **kwargs):
        async def call():
            result = method(*map(_unwrap, args), **{k: _unwrap(v) for k, v in kwargs.items()})
            return await result if inspect.isawaitable(result) else result

        return self._wrap(self.runner.run(call()))

    def _wrap(self, value):
        is_async = type(value).__name__.startswith("Async") or inspect.isasyncgen(value)
        return Blocking(value, self.runner) if is_async else value


def _unwrap(value):
    return value.wrapped if isinstance(value, Blocking) else value
