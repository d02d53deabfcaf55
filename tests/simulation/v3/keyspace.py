"""The keys that the v3 clients use in a run."""

KEYS = b"k/"  # followed by a number
#: Two keys that are always written together and deleted together.
PAIR = (b"p/1", b"p/2")
#: Sorts before all other keys, so that a range can delete them without it.
LOCK = b"a/lock"
ALL_BUT_LOCK = (b"b", b"\0")
ALL = (b"\0", b"\0")
ALL_WITH_END = (b"\0", b"\xff")
#: Every possible bound of a range, in a request or a permission.
BOUNDS = (*(KEYS + b"%d" % number for number in range(10)), *PAIR, b"p0", LOCK, b"b", b"\xff")
