"""The commands and output formats for browsing keys, against etcdpy and etcd."""

import json
from collections.abc import Iterator

import pytest

from tests.cli.etcdctl.cluster import KINDS, LEAVES_SOCKETS, Etcdctl, started
from tests.harness.kubernetes_objects import PASSWORDS, load

pytestmark = LEAVES_SOCKETS

KEYS = {
    "/app/db/host": "db1",
    "/app/db/port": "5432",
    "/app/name": "shop",
    "/app.old": "x",
    "/bin": "\udcff",
    "/lines": "a\n\x1b[31mb",
    "plain": "",
}

TREE = """\
/app
├── .old: x
├── /db/
│   ├── host: db1
│   └── port: 5432
└── /name: shop
"""


@pytest.fixture(scope="module", params=KINDS)
def ctl(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Etcdctl]:
    for ctl in started(request.param, tmp_path_factory):
        for key, value in KEYS.items():
            ctl("put", key, value)
        yield ctl


def test_json_is_readable(ctl: Etcdctl) -> None:
    response = ctl.json("get", "/bin", "/m", "-w", "text-json")
    assert [one.get("value", one.get("value_base64")) for one in response["kvs"]] == [
        "/w==",
        KEYS["/lines"],
    ]
    assert int(response["header"]["cluster_id"], 16)
    lease = ctl.json("lease", "grant", "100", "-w", "text-json")["ID"]
    ctl("put", "/leased", "v", f"--lease={lease}")
    found = [json.loads(line) for line in ctl("get", "/leased", "-w", "jsonl").splitlines()]
    assert [(one["key"], one["value"], one["lease"]) for one in found] == [("/leased", "v", lease)]
    members = ctl.json("member", "list", "-w", "text-json")["members"]
    assert members[0]["ID"] == ctl("member", "list").partition(",")[0]
    ctl("lease", "revoke", lease)


def test_enums_are_shown_by_name_in_json(ctl: Etcdctl) -> None:
    ctl("role", "add", "r")
    ctl("role", "grant-permission", "r", "write", "a", "--prefix")
    allowed = ctl.json("role", "get", "r", "-w", "text-json")["perm"]
    assert allowed == [{"permType": "WRITE", "key": "a", "range_end": "b"}]


def test_keys_only_output_has_no_values(ctl: Etcdctl) -> None:
    assert ctl.json("get", "plain", "-w", "jsonl")["value"] == ""
    assert "value" not in ctl.json("get", "plain", "-w", "jsonl", "--keys-only")


def test_ls_lists_one_level(ctl: Etcdctl) -> None:
    assert ctl("ls") == "/app.old\n/app/\n/bin\n/lines\nplain\n"
    assert ctl("ls", "/") == "/app.old\n/app/\n/bin\n/lines\n"
    assert ctl("ls", "/app") == ctl("ls", "/app/") == "/app/db/\n/app/name\n"
    assert ctl("ls", "/app/name") == "/app/name\n"
    assert ctl("ls", "-r", "/app") == "/app/db/host\n/app/db/port\n/app/name\n"
    assert ctl("ls", "/none") == ""
    assert ctl.json("ls", "/app", "-w", "json") == [{"directory": "/app/db/"}, {"key": "/app/name"}]


def test_keys_are_drawn_as_a_tree(ctl: Etcdctl) -> None:
    assert ctl("get", "/app", "--prefix", "--tree") == TREE
    assert ctl("get", "/app/", "--prefix", "--tree", "--keys-only").endswith("└── name\n")
    ctl("get", "/app/", "--prefix", "--tree", "--order=descend", code=128)
    for other in ("--print-value-only", "--raw"):
        assert other in ctl("get", "/app/", "--prefix", "--tree", other, code=128)


def test_keys_and_bytes_are_counted(ctl: Etcdctl) -> None:
    assert ctl("count", "/app/") == "3\n"
    assert ctl("count", "/none") == "0\n"
    assert ctl("du", "/app/") == "31\t2\t/app/db/\n44\t3\t/app/\n"
    assert ctl("du", "/app/", "--depth", "0", "--human") == "44 B\t3\t/app/\n"
    assert ctl.json("du", "-w", "jsonl", "--depth=0") == {"prefix": "", "keys": 7, "bytes": 77}


def test_with_must_exist_a_missing_key_has_its_own_exit_code(ctl: Etcdctl) -> None:
    assert ctl("get", "/none") == ""
    assert ctl("get", "/none", "--must-exist", code=6) == 'Error: there is no key "/none"\n'
    assert ctl("get", "/app", "--prefix", "--must-exist", "--keys-only")


def test_a_value_can_be_printed_on_its_own(ctl: Etcdctl) -> None:
    assert ctl("get", "/bin", "--raw") == "\udcff"
    assert ctl("get", "/app/name", "--raw") == "shop"
    ctl("get", "/bin", "--raw", "-w", "json", code=128)


def test_a_kubernetes_secret_is_masked_unless_revealed(ctl: Etcdctl) -> None:
    ctl("put", "/secret", "--", load()["secret-1"][1].decode("utf-8", "surrogateescape"))
    masked, revealed = (ctl("get", "/secret", "-w", "k8s", *flags) for flags in ([], ["--reveal"]))
    ctl("del", "/secret")
    assert '  1: password\n  2: "(masked)"\n' in masked
    assert PASSWORDS[0] not in masked
    assert f"  2: {PASSWORDS[0]}\n" in revealed
    assert "only for `--write-out=k8s`" in ctl("get", "/secret", "--reveal", code=128)
