"""The page layout of a bbolt file.

Numbers are little-endian, and each bucket is a tree of pages.
"""

import struct
from typing import Final

#: Page flags.
BRANCH: Final = 1
LEAF: Final = 2
META: Final = 4

MAGIC: Final = 0xED0CDAED
VERSION: Final = 2

PAGE: Final = struct.Struct("<QHHI")  # page number, flags, item count, overflow pages
BRANCH_ITEM: Final = struct.Struct("<IIQ")  # position, key size, child page
LEAF_ITEM: Final = struct.Struct("<IIII")  # flags, position, key size, value size
BUCKET: Final = struct.Struct("<QQ")  # root page, sequence
# Magic, version, page size, flags, root, sequence, free list, page count, transaction ID.
META_BODY: Final = struct.Struct("<IIIIQQQQQ")
CHECKSUM: Final = struct.Struct("<Q")
ITEM_BYTES: Final = 16


def checksum_of(data: bytes) -> int:
    """Return the FNV-1a checksum of a meta page's body."""
    checksum = 0xCBF29CE484222325
    for byte in data:
        checksum = (checksum ^ byte) * 0x100000001B3 % 2**64
    return checksum
