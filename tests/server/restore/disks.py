"""The simulated disk on which the crash-point tests start."""

from tests.store.helpers import simulated
from tests.store.simulated_files import SimulatedFiles


def new_disk(seed: int = 0) -> SimulatedFiles:
    """Return a disk with real-sized pages: a restore's log is preallocated at its real size."""
    return simulated(seed, page_bytes=4096)
