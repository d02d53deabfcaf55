"""The state of a read in pages, which `Listing` and `AsyncListing` share."""

from collections import deque
from copy import copy
from dataclasses import replace
from functools import partial
from operator import attrgetter
from typing import Final, NamedTuple

from etcdpy.client import kv
from etcdpy.client.arguments import to_int, to_positive
from etcdpy.client.calls import Call
from etcdpy.client.core.paging import Pager
from etcdpy.client.errors import is_too_large
from etcdpy.client.results import KeyValue, decode_key_value, revision_of
from etcdpy.exceptions import RequestError
from etcdpy.pb import field_numbers as numbers
from etcdpy.pb import requests
from etcdpy.pb.fields import read_fields
from etcdpy.pb.requests import SORT_ASCEND, SORT_DESCEND, RangeRequest

#: The sort target for each field of `KeyValue` that `sort_by` can name.
_TARGETS: Final = {
    "key": requests.BY_KEY,
    "value": requests.BY_VALUE,
    "version": requests.BY_VERSION,
    "create_revision": requests.BY_CREATE,
    "mod_revision": requests.BY_MOD,
}


class RevisionFilter(NamedTuple):
    """Inclusive limits for the revisions of the pairs, named like the fields of RangeRequest."""

    min_mod_revision: int | None
    max_mod_revision: int | None
    min_create_revision: int | None
    max_create_revision: int | None

    def apply(self, request: RangeRequest) -> None:
        """Set the limits. A maximum of 0 is rejected, because etcd would read it as no limit."""
        for name, value in self._asdict().items():
            if value is not None:
                minimum = 1 if name.startswith("max") else 0
                setattr(request, name, to_int(value, name, minimum))


class _Sorter:
    """Sorts a range in the client, because etcd can continue a read only in key order."""

    def __init__(self, request: RangeRequest, sort_by: str) -> None:
        """Take over the order and the limit of `request`, and make it read the whole range."""
        self._field = attrgetter(sort_by)
        self._is_reversed = request.sort_order == SORT_DESCEND
        self._limit = request.limit or None
        self._drops_values = request.keys_only and sort_by == "value"
        self._kvs: list[KeyValue] = []
        request.sort_order = request.sort_target = request.limit = 0
        request.keys_only = request.keys_only and not self._drops_values

    def add(self, page: list[KeyValue], *, is_last: bool) -> list[KeyValue]:
        """Return the result after the last page, and nothing before."""
        self._kvs += page
        if is_last or self._limit:
            self._kvs.sort(key=self._field, reverse=self._is_reversed)
            self._kvs = self._kvs[: self._limit]
        if not is_last:
            return []
        kvs, self._kvs = self._kvs, []
        return [replace(kv, value=b"") for kv in kvs] if self._drops_values else kvs


class PagedRead:
    """Execute `next_call` whenever `needs_page` is true, and take the pairs from `kvs`.

    `revision` is 0 until the first page has arrived.
    """

    def __init__(
        self,
        span: kv.Span,
        revision: int | None,
        serializable: bool,
        *,
        keys_only: bool,
        limit: int | None,
        reverse: bool,
        sort_by: str = "key",
        revisions: RevisionFilter | None = None,
    ) -> None:
        if not isinstance(sort_by, str) or sort_by not in _TARGETS:
            raise ValueError(f"sort_by must be one of {', '.join(_TARGETS)}, not {sort_by!r}")
        request = kv.range_request(span, revision, serializable)
        request.keys_only = bool(keys_only)
        request.limit = to_positive(limit, "limit")
        if reverse:
            request.sort_order = SORT_DESCEND
        elif sort_by != "key":
            request.sort_order = SORT_ASCEND
        request.sort_target = _TARGETS[sort_by]
        if revisions is not None:
            revisions.apply(request)
        self.kvs = deque[KeyValue]()
        self.revision = 0
        self._description = kv.describe(span)
        self._request = request
        self._sort_by = sort_by
        self._sorter: _Sorter | None = None
        self._pager = Pager(copy(request))
        may_need_several_pages = self._pager.request.limit != request.limit
        if sort_by != "key" and may_need_several_pages:
            self._sort_in_client()
        self._has_more = True
        self._pages_count = 0

    @property
    def needs_page(self) -> bool:
        """Whether all pairs so far have been taken, and there are more."""
        return not self.kvs and self._has_more

    def next_call(self) -> Call[None]:
        """Return the call that adds the next page to `kvs`."""
        on_page = partial(self._on_page, self._pages_count)
        return Call(kv.RANGE_PATH, self._pager.request.encode(), on_page)

    def should_retry(self, error: RequestError) -> bool:
        """Return whether a page has failed because of its size, and the next one is smaller."""
        if not is_too_large(error):
            return False
        if self._pager.request.sort_target:
            self._sort_in_client()
            return True
        return self._pager.shrink()

    def describe(self, class_name: str) -> str:
        """Return the repr of a listing."""
        at = f" at revision {self.revision}" if self.revision else ""
        return f"<{class_name} of {self._description}{at}>"

    def _sort_in_client(self) -> None:
        self._sorter = _Sorter(self._request, self._sort_by)
        self._pager = Pager(self._request)

    def _on_page(self, number: int, data: bytes) -> None:
        # If two tasks share the listing, the other one may have added this page already.
        if number != self._pages_count:
            return
        self._pages_count += 1
        fields = read_fields(data, numbers.RANGE_RESPONSE_KVS)
        kvs = list(map(decode_key_value, fields[numbers.RANGE_RESPONSE_KVS]))
        self.revision = self._pager.request.revision or revision_of(fields)
        self._has_more = bool(
            kvs
            and fields.get(numbers.RANGE_RESPONSE_MORE)
            and self._pager.advance(self.revision, kvs[-1].key, len(kvs), len(data))
        )
        if self._sorter is not None:
            kvs = self._sorter.add(kvs, is_last=not self._has_more)
        self.kvs.extend(kvs)
