"""Prints what it costs a new interpreter to import etcdpy and to start servers.

Import nothing else at the top, or the cost of that module would be missing from the results.
"""

import time

REPEATS = 10


def show(case: str, unit: str, seconds: float) -> None:
    print(case, unit, seconds * 1000, sep="\t")


def main() -> None:
    began_s = time.process_time()
    import etcdpy  # noqa: PLC0415

    imported_s = time.process_time()
    import asyncio  # noqa: F401, PLC0415

    asyncio_s = time.process_time()
    with etcdpy.Server():
        ready_s = time.process_time()
    show("import etcdpy", "cpu ms", imported_s - began_s)
    show("first Server", "cpu ms", ready_s - imported_s)
    show("first Server, asyncio already imported", "cpu ms", ready_s - asyncio_s)
    for _ in range(REPEATS):
        began_s = time.process_time()
        with etcdpy.Server():
            show("further Server", "cpu ms", time.process_time() - began_s)
    _show_fixture()


def _show_fixture() -> None:
    """Measure what the `etcd` fixture does between two tests that each write a key."""
    from etcdpy.testing import Etcd  # noqa: PLC0415

    ended = None
    for _ in range(REPEATS + 1):
        with Etcd() as etcd:
            if ended:
                wall_s = time.perf_counter() - ended[0]
                cpu_s = time.process_time() - ended[1]
                show("empty store for the next test", "ms", wall_s)
                show("empty store for the next test", "cpu ms", cpu_s)
            etcd.client.put("/a", "1")
            ended = time.perf_counter(), time.process_time()


if __name__ == "__main__":
    main()
