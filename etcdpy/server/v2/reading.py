"""A GET or HEAD that is served from this member's tree, without a log entry."""

from etcdpy.base.errors import EtcdError
from etcdpy.http.exchange import Exchange
from etcdpy.server.v2 import raw
from etcdpy.server.v2.auth.confinement import directory_error
from etcdpy.server.v2.events import render_read, render_value
from etcdpy.server.v2.large_bodies import INLINE_VALUE_BYTES_MAX
from etcdpy.server.v2.listing import ListingSender
from etcdpy.server.v2.plans import ReadPlan
from etcdpy.server.v2.responses import KeysResponses
from etcdpy.tree.event import GET, Event, NodeView
from etcdpy.tree.node import view
from etcdpy.tree.paths import KEYS_ROOT
from etcdpy.tree.reading import find_value


class Reads:
    """Reads keys and directories. Any wait for the quorum or for a change is over by now."""

    def __init__(self, responses: KeysResponses, listings: ListingSender) -> None:
        self._responses = responses
        self._listings = listings
        self._backend = responses.backend
        self._tree = responses.backend.tree
        self._traffic = responses.traffic

    def read_value(self, exchange: Exchange, key: bytes) -> None:
        """Serve a GET without parameters, the most common request."""
        self._traffic.received["GET"] += 1
        file = find_value(self._tree, KEYS_ROOT + key)
        if file is None:
            self.read(ReadPlan(KEYS_ROOT + key), exchange, "GET")
        elif len(file.value) > INLINE_VALUE_BYTES_MAX:
            self._respond_file(view(file, KEYS_ROOT + key, 0), exchange, "GET")
        else:
            body = render_value(key, file.value, file.modified_index, file.created_index)
            self._responses.respond(200, self._tree.index, body, exchange, "GET")

    def read(self, plan: ReadPlan, exchange: Exchange, method: str) -> None:
        """Serve a read from the current state of the tree, and count it under `method`."""
        if plan.is_recursive:
            self._traffic.recursive_reads_count += 1
        tree = self._tree
        now_ns = self._backend.now_ns()
        try:
            node = tree.get(plan.path, now_ns)
            if node.is_dir and not plan.may_list:
                raise directory_error(plan.path)
            if plan.is_raw:
                raw.check_kind(plan, node, tree.index)
        except EtcdError as error:
            self._responses.fail(error, exchange, method)
            return
        if node.is_dir:
            body = self._listings.render_or_send(plan, exchange, method, now_ns)
        elif plan.is_raw:
            body = node.value
        else:
            self._respond_file(node, exchange, method)
            return
        if body is None:  # a task is sending the long listing
            return
        if plan.is_raw:
            file = None if node.is_dir else node
            self._responses.respond_raw(200, body, file, exchange, method)
        else:
            self._responses.respond(200, tree.index, body, exchange, method)

    def _respond_file(self, file: NodeView, exchange: Exchange, method: str) -> None:
        index = self._tree.index
        if len(file.value or b"") > INLINE_VALUE_BYTES_MAX:
            self._responses.respond_large(200, Event(GET, file, None, index), exchange, method)
        else:
            self._responses.respond(200, index, render_read(file), exchange, method)
