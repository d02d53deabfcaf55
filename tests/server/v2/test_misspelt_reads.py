"""A read from curl fails if it has misspelt a parameter, and passes with any other unknown one."""

import json
import subprocess

import pytest

from etcdpy.server.v2.misspelt_reads import PARAMETERS
from tests.harness.deadlines import DEADLINE_S
from tests.server.v2 import asking
from tests.server.v2.member_thread import MemberThread


@pytest.fixture(scope="module")
def member():
    with MemberThread() as thread:
        asking.ask(thread.port, "PUT", "/v2/keys/app/db/host", "value=db1")
        yield thread
        assert thread.errors == []


def curl(member, query):
    url = f"http://127.0.0.1:{member.port}/v2/keys/app?{query}"
    return json.loads(subprocess.check_output(["curl", "-s", "-m", str(DEADLINE_S), url]))


@pytest.mark.parametrize("name", [name.decode() for name in PARAMETERS])
def test_a_slip_in_any_parameter_is_named(member, name):
    swapped = name[1] + name[0] + name[2:]
    for typo in (name[:-1], name + "e", name.upper(), swapped, f"{name[:4]}_{name[4:]}"):
        error = curl(member, f"{typo}=1")
        assert error["errorCode"] == 209
        assert error["cause"] == f'there is no parameter "{typo}"; write "{name}"'


@pytest.mark.parametrize(
    ("query", "meant"),
    [
        ("wait=true&waitindex=5", "waitIndex"),
        ("wait=true&index=5", "waitIndex"),
        ("wait=true&afterIndex=5", "waitIndex"),
        ("index=5", "after"),
        ("recurse", "recursive"),
        ("sort=true", "sorted"),
        ("watch=true", "wait"),
    ],
)
def test_the_name_from_another_api_is_translated(member, query, meant):
    assert curl(member, query)["cause"].endswith(f'write "{meant}"')


@pytest.mark.parametrize(
    "query",
    ["_=123", "consistent=true", "Quorum=true", "token=x&%ff=1", "recurse=true", "dir=true", "&"],
)
def test_a_read_that_lacks_nothing_passes(member, query):
    (directory,) = curl(member, f"recursive=true&{query}")["node"]["nodes"]
    assert directory["nodes"][0]["value"] == "db1"


def test_a_library_may_send_any_name(member):
    assert asking.ask(member.port, "GET", "/v2/keys/app?sort=true&index=5").status == 200
