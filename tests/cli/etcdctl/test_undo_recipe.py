"""The recipes of docs/guides/undo.md work. `tests/acceptance` also runs one under Kubernetes."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cli.etcdctl.cluster import LEAVES_SOCKETS, Etcdctl
from tests.cli.etcdctl.undo_recipe import PREFIX, Operator, block
from tests.harness.auth_requests import basic, http
from tests.harness.process import Kind, Member

pytestmark = LEAVES_SOCKETS


@pytest.fixture
def member(tmp_path: Path) -> Iterator[Member]:
    flags = f"--backup-url={tmp_path}/backups", f"--audit-log={tmp_path}/audit.log"
    with Member(Kind.ETCDPY, tmp_path / "member", "--bcrypt-cost=4", *flags) as member:
        member.start().wait_for_log("shipped a checkpoint")
        yield member


@pytest.fixture
def operator(member: Member, tmp_path: Path) -> Operator:
    return Operator(tmp_path, {"ETCDCTL_ENDPOINTS": member.client_url})


def find_audit_line(operator: Operator, field: str) -> dict[str, object]:
    """Return the line with this field, once it is recorded."""
    search = block("grep -h").replace("/var/lib/etcdpy/", "").replace('"index":13', field).strip()
    line: dict[str, object] = json.loads(operator.wait_for(f"{search} || true", ".*alice.*")[0])
    return line


@pytest.mark.soak
def test_three_commands_undo_a_deletion(member: Member, operator: Operator) -> None:
    ctl = Etcdctl(member)
    for number in range(12):
        ctl("put", f"{PREFIX}item-{number:02}", f"value {number}")
    before = ctl("get", "--prefix", PREFIX)
    revision = operator.delete_prefix()
    ctl("put", f"{PREFIX}later", "kept")
    operator.compact()
    operator.undo(client="127.0.0.1", count=12, revision=revision)
    assert ctl("get", "--prefix", PREFIX) == f"{before}{PREFIX}later\nkept\n"


@pytest.mark.soak
def test_two_commands_bring_a_v2_directory_back(member: Member, operator: Operator) -> None:
    for name in ("a", "b", "c", "d", "_hidden"):
        member.request("PUT", f"/v2/keys/config/{name}", {"value": name})
    member.request("DELETE", "/v2/keys/config?recursive=true")
    suggested = r"6 v2 keys deleted at /config\n.* restore /config --from backups --deleted (\d+)"
    index = operator.wait_for(block(" /config --since"), suggested)[1]
    shown = operator.run(block("--deleted 907").replace("907", index))
    assert shown.endswith("6 added, 0 changed, 0 unchanged, 0 skipped\n")
    assert member.request("GET", "/v2/keys/config/_hidden").json()["node"]["value"] == "_hidden"


@pytest.mark.soak
def test_the_author_and_the_old_value_of_a_v2_key_are_found(
    member: Member, operator: Operator
) -> None:
    key = "/v2/keys/app/db/port"
    v2 = "ETCDCTL_API=2 etcdctl"
    operator.run(f"{v2} user add root:secret && {v2} user add alice:secret")
    for value in ("5431", "5432"):
        member.request("PUT", key, {"value": value})
        Etcdctl(member)("put", "other", value)  # advances the log index, but not the v2 index
    operator.run(f"{v2} user grant alice --roles root && {v2} auth enable")
    operator.run(f"{v2} --username alice:secret set /app/db/port 9999")

    def read() -> dict[str, object]:
        return http(member, "GET", key, authorization=basic("root:secret")).json()["node"]

    row = r' (--log-index \d+) +put +/app/db/port \(index (\d+), 4 B\): "5432" -> "9999"'
    before, index = operator.wait_for(block("--values"), row).groups()
    line = find_audit_line(operator, f'"index":{index}')
    assert (line["api"], line["client"], line["user"]) == ("v2", "127.0.0.1", "alice")
    assert line["index"] == read()["modifiedIndex"]

    restore = block("--log-index 16").replace("--log-index 16", before)
    operator.run(f"ETCDCTL_USERNAME=root:secret {restore}")
    assert read()["value"] == "5432"


@pytest.mark.soak
def test_the_author_and_the_old_value_of_a_v3_key_are_found(member: Member, tmp_path: Path) -> None:
    ctl = Etcdctl(member)
    for value in ("5431", "5432"):
        ctl("put", "/app/db/port", value)
    for user in ("root", "alice"):
        ctl("user", "add", f"{user}:secret")
        ctl("user", "grant-role", user, "root")
    ctl("auth", "enable")
    variables = {"ETCDCTL_ENDPOINTS": member.client_url, "ETCDCTL_USER": "alice:secret"}
    operator = Operator(tmp_path, variables)
    operator.run("etcdctl put /app/db/port 9999")

    row = r" v3 +(\d+) +(--rev \d+) +put +/app/db/port \(4 B, user alice\): .5432. -> .9999."
    revision, before = operator.wait_for(block("--values"), row).groups()
    line = find_audit_line(operator, f'"revision":{revision}')
    assert (line["client"], line["revision"]) == ("127.0.0.1", int(revision))

    restore = block("--log-index 16").replace("--log-index 16", before)
    operator.run(restore.replace("ETCDCTL_API=2 ", ""))
    assert operator.run("etcdctl get /app/db/port") == "/app/db/port\n5432\n"
