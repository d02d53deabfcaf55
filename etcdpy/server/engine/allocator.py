"""Makes glibc's allocator reuse the memory of large reads and transfers.

glibc returns free memory to the kernel once that exceeds twice the largest block that it has
unmapped. The values of one page of a list, or the copies of one shipment, exceed that, so the next
ones would cost a page fault for every 4 kB. A member that does neither keeps the smaller default.
Source: mallopt(3), M_MMAP_THRESHOLD.
"""

from etcdpy.mvcc.engine.batch import BATCH_BYTES


def keep_freed_buffers() -> None:
    """Let each of glibc's arenas keep up to 8 MiB of free memory from now on."""
    bytes(4 * BATCH_BYTES)  # mapped and unmapped without being touched
