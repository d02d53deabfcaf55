"""The Range requests that read many keys in pages, all at the revision of the first page."""

from typing import Final

from etcdpy.pb.requests import SORT_DESCEND, RangeRequest

#: The size of the first page. A range with fewer keys takes a single request.
_FIRST_PAGE_KEYS: Final = 500
#: The largest page. etcd scans all remaining keys for each page, so small pages would be slow.
_PAGE_KEYS_MAX: Final = 20_000
#: The target size of a page, assuming that its pairs are about as large as the previous page's.
_PAGE_BYTES: Final = 4 * 1024 * 1024


class Pager:
    """Modifies a request in ascending or descending key order so that it asks for the next page.

    `left_count` is the number of keys that the request's limit still allows, or 0 without a limit.
    """

    def __init__(self, request: RangeRequest) -> None:
        self.request = request
        self.left_count = request.limit
        self._resize(_FIRST_PAGE_KEYS)

    def advance(self, revision: int, last_key: bytes, found_count: int, size_bytes: int) -> bool:
        """Record a page after which the range has more keys; return False at the limit."""
        if found_count == self.left_count:
            return False
        request = self.request
        if self.left_count:
            self.left_count -= found_count
        request.revision = request.revision or revision
        if request.sort_order == SORT_DESCEND:
            request.select(request.key, last_key)
        else:
            request.select(last_key + b"\0", request.range_end)
        fitting_count = found_count * _PAGE_BYTES // size_bytes
        self._resize(max(1, min(_PAGE_KEYS_MAX, fitting_count)))
        return True

    def shrink(self) -> bool:
        """Ask for fewer keys after a page was too large; return False if that is impossible."""
        if self.request.limit <= 1:
            return False
        self._resize(max(1, self.request.limit // 8))
        return True

    def _resize(self, count: int) -> None:
        if self.request.range_end:
            self.request.limit = min(count, self.left_count) if self.left_count else count
