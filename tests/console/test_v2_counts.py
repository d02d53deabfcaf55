"""The key browser reveals nothing about a v2 directory that the user may not list."""

import pytest

from etcdpy.testing import Etcd
from tests.console.keys_page import browse_v2, enable_v2_auth, put_v2


@pytest.mark.etcd(enable_console=True)
def test_only_readable_directories_are_counted(etcd: Etcd) -> None:
    for key in (b"/d/open/a", b"/d/secret/a", b"/d/secret/b"):
        put_v2(etcd, key, b"1")
    enable_v2_auth(etcd, ["/d/", "/d/open/*"])
    for user, counts in ((("alice", "alice"), [1, 0]), (("root", "root"), [1, 2])):
        nodes = browse_v2(etcd, "list", b"/d/", user)[1]["nodes"]
        assert [node["count"] for node in nodes] == counts
