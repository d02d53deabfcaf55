"""Finds the v3 keys that `--prune` is about, for `import` and `restore`."""

from collections.abc import Iterable, Iterator

from etcdpy.pb.messages.kv import KeyValue


def find_unwanted(stored: Iterable[KeyValue], wanted: Iterable[bytes]) -> Iterator[KeyValue]:
    """Yield the stored keys that are not wanted. Both sides are sorted."""
    wanted_keys = iter(wanted)
    key = next(wanted_keys, None)
    for kv in stored:
        while key is not None and key < kv.key:
            key = next(wanted_keys, None)
        if key != kv.key:
            yield kv
