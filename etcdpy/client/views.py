"""The public view classes."""

from collections.abc import Callable, Generator, ItemsView, Iterator, KeysView, Mapping, ValuesView
from functools import partial
from typing import Any, Self

from etcdpy.client.arguments import to_bytes
from etcdpy.client.results import Event, KeyValue
from etcdpy.client.runtime import finish
from etcdpy.client.view_state import ViewSnapshot, ViewState
from etcdpy.client.view_updater import ViewUpdater

_OnChange = Callable[[Any, tuple[Event, ...]], object]


class _View(Mapping[bytes, KeyValue]):
    def __init__(self, updater: ViewUpdater, on_change: _OnChange | None, /) -> None:
        if on_change is not None and not callable(on_change):
            raise TypeError(f"on_change must be a function of (view, events), got {on_change!r}")
        self._updater = updater
        self._on_change = on_change
        if on_change is None:  # nothing can observe such a view once it is dropped
            updater.close_with(self)

    @property
    def revision(self) -> int:
        """The revision at which the store had exactly the view's pairs.

        It advances only with changes under the prefix, and goes back if the cluster is restored.
        """
        return self._state.revision

    @property
    def is_stale(self) -> bool:
        """Whether the view is not receiving changes, because it is disconnected or closed.

        A stale view keeps its last contents. A member that hangs is noticed within 15 seconds.
        """
        self._check_process()
        return self._updater.is_stale

    def snapshot(self) -> ViewSnapshot:
        """Return the current contents and revision, for reading several keys consistently."""
        return self._state.snapshot()

    def keys(self) -> KeysView[bytes]:
        """Return the keys of the current snapshot."""
        return self.snapshot().keys()

    def values(self) -> ValuesView[KeyValue]:
        """Return the pairs of the current snapshot."""
        return self.snapshot().values()

    def items(self) -> ItemsView[bytes, KeyValue]:
        """Return each key of the current snapshot with its pair."""
        return self.snapshot().items()

    def __getitem__(self, key: str | bytes) -> KeyValue:
        return self._state.get(to_bytes(key, "key"))

    def __iter__(self) -> Iterator[bytes]:
        return iter(self.snapshot())

    def __len__(self) -> int:
        return self._state.count()

    def __repr__(self) -> str:
        revision = self._updater.state.revision
        at = ""
        if revision:
            stale = " stale" if self._updater.is_stale else ""
            at = f" at revision {revision}{stale}"
        return f"<{type(self).__name__} of {self._updater.description}{at}>"

    @property
    def _state(self) -> ViewState:
        if not self._updater.state.revision:
            raise RuntimeError("the view is not loaded yet: use `await` or `async with` on it")
        self._check_process()
        return self._updater.state

    def _check_process(self) -> None:
        self._updater.warn_if_forked()

    async def _start(self) -> Self:
        on_change = self._on_change
        await self._updater.start(None if on_change is None else partial(on_change, self))
        return self


class View(_View):
    """A read-only mapping from each key with a prefix to its `KeyValue`, from `Client.view`.

    A thread keeps it up to date, so reading it makes no request. Any thread may read it, and never
    sees a part of a transaction. Keys are whole keys, and can be looked up as `str` or `bytes`.
    Iteration is over a snapshot, in key order. After an outage, a compaction or a restore, the view
    reads the prefix again, as it does when a forked child first uses it. It runs until it or its
    client is closed or its `with` block ends; without `on_change`, also until it is dropped.
    """

    def __init__(self, updater: ViewUpdater, on_change: _OnChange | None, /) -> None:
        super().__init__(updater, on_change)
        finish(self._start())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Stop the updates, without waiting for a running callback. The contents stay readable."""
        self._updater.close()

    def _check_process(self) -> None:
        self._updater.restart_if_forked()


class AsyncView(_View):
    """Like `View`, but updated by a task. It is loaded when it is awaited or entered.

    Reading it needs no `await`.
    """

    def __await__(self) -> Generator[Any, None, Self]:
        return self._start().__await__()

    async def __aenter__(self) -> Self:
        return await self._start()

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Stop the updates, without waiting for a running callback. The contents stay readable."""
        self._updater.close()
