"""A namespace's ConfigMaps are deleted under a running Kubernetes, and the recipe restores them."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.acceptance.kubernetes import READY_DEADLINE_S, ApiServer
from tests.cli.etcdctl.undo_recipe import Operator
from tests.harness.process import Kind, wait_until
from tests.harness.secure import Files, SecureMember

pytestmark = [pytest.mark.acceptance, pytest.mark.timeout(1200)]

COUNT = 20


def apply(server: ApiServer, namespace: str, values: dict[str, str]) -> None:
    items = [
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"v": value}}
        for name, value in values.items()
    ]
    listing = json.dumps({"apiVersion": "v1", "kind": "List", "items": items})
    server.kubectl("apply", "-n", namespace, "-f", "-", stdin=listing)


def config_maps(server: ApiServer, namespace: str) -> dict[str, Any]:
    """Return the objects that kubectl shows, without the version that a restore changes."""
    items = json.loads("".join(server.kubectl("get", "cm", "-n", namespace, "-o", "json")))["items"]
    for item in items:
        del item["metadata"]["resourceVersion"]
    return {item["metadata"]["name"]: item for item in items}


def test_deleted_config_maps_return_and_later_writes_stay(tmp_path: Path) -> None:
    files = Files.make(tmp_path / "certificates")
    alice, kubernetes = (files.authority.issue(name, name) for name in ("alice", "kube-apiserver"))
    flags = (*files.flags(), f"--backup-url={tmp_path}/backups")
    access = (
        f"--etcd-cafile={files.authority.path}",
        f"--etcd-certfile={kubernetes.cert}",
        f"--etcd-keyfile={kubernetes.key}",
    )
    with (
        SecureMember(Kind.ETCDPY, tmp_path / "member", *flags, tls=files.context()) as member,
        ApiServer(tmp_path / "api", [member.start().client_url], *access) as server,
    ):
        variables = {
            "ETCDCTL_ENDPOINTS": member.client_url,
            "ETCDCTL_CACERT": str(files.authority.path),
            "ETCDCTL_CERT": str(alice.cert),
            "ETCDCTL_KEY": str(alice.key),
        }
        operator = Operator(tmp_path, variables)
        server.start().kubectl("create", "namespace", "shop")
        apply(server, "shop", {f"item-{number:02}": f"value {number}" for number in range(COUNT)})
        apply(server, "default", {"neighbour": "before"})
        before = config_maps(server, "shop")
        assert len(before) == COUNT

        revision = operator.delete_prefix()
        wait_until(lambda: not config_maps(server, "shop"), READY_DEADLINE_S, "the deletion")
        apply(server, "shop", {"later": "kept"})
        apply(server, "default", {"neighbour": "after"})
        later = config_maps(server, "shop")
        operator.compact()

        operator.undo(client="alice", count=COUNT, revision=revision)
        print(*server.kubectl("get", "configmaps", "-n", "shop"), sep="\n")
        assert list(later) == ["later"]
        assert config_maps(server, "shop") == before | later
        assert config_maps(server, "default")["neighbour"]["data"] == {"v": "after"}
        apply(server, "shop", {"item-00": "edited"})
        assert config_maps(server, "shop")["item-00"]["data"] == {"v": "edited"}
