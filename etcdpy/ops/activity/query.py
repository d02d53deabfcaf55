"""The options of a request for the activity report."""

from typing import Final, NamedTuple
from urllib.parse import parse_qsl

#: The seconds of history that a member keeps.
HISTORY_COUNT_MAX: Final = 300
ROWS_DEFAULT: Final = 50
#: Limits the size of a report to about half a megabyte.
ROWS_MAX: Final = 1000
SORT_ORDERS: Final = ("requests", "writes", "bytes", "time", "watchers", "limited")


class Query(NamedTuple):
    """The seconds of history, the most clients and prefixes to list, and what to sort them by."""

    history_count: int = 0
    rows_max: int = ROWS_DEFAULT
    sort: str = SORT_ORDERS[0]

    @staticmethod
    def parse(raw: bytes) -> "Query":
        """Parse a query string with `history`, `limit` and `sort`. Raises: ValueError."""
        values = dict(parse_qsl(raw.decode("latin-1"), max_num_fields=16))
        history, limit = values.get("history", "0"), values.get("limit", "0")
        for name, text in ("history", history), ("limit", limit):
            if not (text.isascii() and text.isdigit() and len(text) < 10):
                raise ValueError(f"{name} must be a whole number that is not negative")
        return Query.of(int(history), int(limit), values.get("sort", ""))

    @staticmethod
    def of(history_count: int, rows_max: int, sort: str) -> "Query":
        """Validate the options, of which 0 and "" select the default. Raises: ValueError."""
        if not 0 <= history_count <= HISTORY_COUNT_MAX:
            raise ValueError(f"history must be at most {HISTORY_COUNT_MAX}")
        if not 0 <= rows_max <= ROWS_MAX:
            raise ValueError(f"limit must be at most {ROWS_MAX}")
        if sort and sort not in SORT_ORDERS:
            raise ValueError(f"sort must be one of {', '.join(SORT_ORDERS)}")
        return Query(history_count, rows_max or ROWS_DEFAULT, sort or SORT_ORDERS[0])
