"""A pytest plugin that keeps one case of each parametrized test."""

import pytest


@pytest.hookimpl(trylast=True)  # after the selection by markers
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Keep each test's first case, but prefer etcdpy to the real etcd."""
    chosen: dict[str, pytest.Item] = {}
    for item in sorted(items, key=_is_for_etcd):
        chosen.setdefault(item.nodeid.partition("[")[0], item)
    kept = set(chosen.values())
    items[:] = [item for item in items if item in kept]


def _is_for_etcd(item: pytest.Item) -> bool:
    return "etcd" in item.nodeid.removesuffix("]").partition("[")[2].split("-")
