"""Repeats a POST whose name is taken, as in a queue that was imported from another cluster.

An in-order key is named after the index of its write. A failed write does not advance the index, so
every later POST would fail on the same name. Choosing another name would let a later key sort
before an earlier one. The member therefore uses up the indexes whose names are taken.
"""

from typing import Final

from etcdpy.base.error_texts import KEY_EXISTS
from etcdpy.base.errors import EtcdError
from etcdpy.base.loops import running_loop
from etcdpy.cluster.apply.applier import ClientRequest, ResultReceiver
from etcdpy.cluster.apply.proposer import Proposer
from etcdpy.tree import stored_membership
from etcdpy.tree.command import Command, encode
from etcdpy.tree.event import Event
from etcdpy.tree.machine import NUMBER
from etcdpy.tree.paths import below
from etcdpy.tree.tree import Tree

#: The most indexes that are used up before each attempt, so that other writes get their turn.
_SKIPPED_COUNT_MAX: Final = 100
#: After this long, the client gets the error. Its next POST continues where this one has stopped.
_REPEAT_S_MAX: Final = 5.0


class InOrderWrite:
    """The `ResultReceiver` of a POST. It passes the result of the last attempt on to `outcome`."""

    __slots__ = ("_command", "_deadline_s", "_outcome", "_proposer", "_request", "_tree")

    def __init__(
        self,
        command: Command,
        outcome: ResultReceiver,
        request: ClientRequest | None,
        tree: Tree,
        proposer: Proposer,
    ) -> None:
        self._command = command
        self._outcome = outcome
        self._request = request
        self._tree = tree
        self._proposer = proposer
        self._deadline_s: float | None = None

    def done(self) -> bool:
        """Return whether the result is no longer wanted."""
        return self._outcome.done()

    def set_result(self, event: Event) -> None:
        """Pass the event on."""
        self._outcome.set_result(event)

    def set_exception(self, error: EtcdError) -> None:
        """Repeat the write if its name was taken, and pass any other error on."""
        if error.code == KEY_EXISTS:
            loop = running_loop()
            if self._deadline_s is None:
                self._deadline_s = loop.time() + _REPEAT_S_MAX
            if loop.time() < self._deadline_s:
                loop.call_soon(self._repeat)  # the applier is in the middle of an entry
                return
        self._outcome.set_exception(error)

    def _repeat(self) -> None:
        command = self._command
        tree = self._tree
        # This refresh keeps the stored value and notifies no watcher, so only the index changes.
        version = stored_membership.cluster_version(tree) or "0.0.0"
        set_version = stored_membership.set_cluster_version(version, command.now_ns)
        skip = set_version._replace(is_refresh=True)
        try:
            for index in range(tree.index + 1, tree.index + 1 + _SKIPPED_COUNT_MAX):
                if tree.find_node(below(command.path) + b"%020d" % index) is None:
                    break
                self._proposer.propose(NUMBER, skip, encode(skip), _DiscardingReceiver())
            self._proposer.propose(NUMBER, command, encode(command), self, self._request)
        except EtcdError as error:
            if not self.done():
                self._outcome.set_exception(error)


class _DiscardingReceiver:
    """A `ResultReceiver` that discards the result."""

    def done(self) -> bool:
        return True

    def set_result(self, result: object) -> None:
        pass

    def set_exception(self, error: EtcdError) -> None:
        pass
