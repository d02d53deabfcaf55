"""Adding versions together gives the same batches as adding them one by one."""

from random import Random

from etcdpy.mvcc.engine import write_queue
from etcdpy.mvcc.engine.write_queue import WriteQueue


def drain(queue):
    found = [queue.end, queue.size_bytes]
    while queue.has_batch:
        one = queue.pop()
        found += one.first, one.size_bytes, one.sub_revisions, one.links, one.entries, one.versions
    return found


def test_extending_equals_appending(monkeypatch):
    monkeypatch.setattr(write_queue, "BATCH_VERSIONS", 5)
    monkeypatch.setattr(write_queue, "BATCH_BYTES", 16)
    random = Random(1)
    together = WriteQueue(7)
    singly = WriteQueue(7)
    for first in range(500):
        versions = [random.randbytes(random.randint(1, 5)) for _ in range(random.randrange(12))]
        entries = [b"entry" + one for one in versions]
        links = [random.randrange(1000) for _ in versions]
        together.extend(versions, entries, first, links)
        for at, version in enumerate(versions):
            singly.append(version, entries[at], first + at, links[at])
        assert drain(together) == drain(singly)
