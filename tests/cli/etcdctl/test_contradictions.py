"""A command that is given two flags which contradict each other obeys neither."""

import pytest

from tests.cli.etcdctl.cluster import LEAVES_SOCKETS, started
from tests.harness.process import Kind

pytestmark = LEAVES_SOCKETS


@pytest.fixture(scope="module")
def ctl(tmp_path_factory):
    yield from started(Kind.ETCDPY, tmp_path_factory)


def test_a_user_is_not_added_both_with_and_without_a_password(ctl):
    error = ctl("user", "add", "bob", "--no-password", "--new-user-password=x", code=128)
    assert "only one of --no-password and --new-user-password" in error
    ctl("user", "add", "ann", "--no-password=false", "--new-user-password=x")
    ctl("user", "add", "system:node", "--no-password")  # the name in a certificate
    assert ctl("user", "list") == "ann\nsystem:node\n"


def test_defrag_takes_a_directory_or_the_cluster(ctl):
    error = ctl("defrag", "--cluster", f"--data-dir={ctl.member.data_dir}", code=128)
    assert "only one of --data-dir and --cluster" in error


def test_a_value_is_not_printed_as_empty_because_only_keys_were_read(ctl):
    ctl("put", "key", "value")
    assert "at the same time" in ctl("get", "key", "--raw", "--keys-only", code=128)
