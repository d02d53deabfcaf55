"""Objects are deleted under a running Kubernetes, and the recipe restores them."""

import json
import re
from pathlib import Path
from typing import Any

import pytest

from tests.acceptance.kubernetes import READY_DEADLINE_S, ApiServer
from tests.cli.etcdctl.undo_recipe import Operator
from tests.harness.process import Kind, Member, wait_until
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


def objects(server: ApiServer) -> set[str]:
    """Return the kind, name and UID of each object in `shop` that is not terminating."""
    kinds = "cm,secret,sa,svc,pvc,rolebinding,deploy,rs,pod"
    listing = json.loads("".join(server.kubectl("get", kinds, "-n", "shop", "-o", "json")))
    return {
        "{} {name} {uid}".format(item["kind"], **item["metadata"])
        for item in listing["items"]
        if "deletionTimestamp" not in item["metadata"]
    }


def wait_for_pods(server: ApiServer, count: int) -> None:
    def has_pods() -> bool:
        return sum(one.startswith("Pod ") for one in objects(server)) == count

    wait_until(has_pods, READY_DEADLINE_S, f"{count} pods")


def test_a_deleted_namespace_returns_by_the_suggested_command(tmp_path: Path) -> None:
    with (
        Member(Kind.ETCDPY, tmp_path / "member", f"--backup-url={tmp_path}/backups") as member,
        # Kubernetes' default, or the namespace's events could expire before they are restored.
        ApiServer(tmp_path / "api", [member.start().client_url], "--event-ttl=1h") as server,
    ):
        operator = Operator(tmp_path, {"ETCDCTL_ENDPOINTS": member.client_url})
        with server.start().controllers():
            for command in (
                "create namespace shop",
                "create -n shop deployment web --image=web --replicas=3",
                "create -n shop service clusterip web --tcp=80",
                "create -n shop secret generic password --from-literal=a=b",
                "create -n shop rolebinding view --clusterrole=view --user=alice",
                "create -n default rolebinding intern --clusterrole=admin --user=bob",
            ):
                assert "created" in server.kubectl(*command.split())[0]
            apply(server, "shop", {f"item-{number:02}": "v" for number in range(COUNT)})
            wait_for_pods(server, 3)
            before = objects(server)
            assert "deleted" in server.kubectl("delete", "namespace", "shop")[0]
            server.kubectl("delete", "-n", "default", "rolebinding", "intern")
            assert not objects(server)
        operator.compact()

        assert "OneByOne" in operator.run("etcdctl top --since 1h")
        log = "etcdpy backup log backups /registry/ --since 1h"
        wait_until(
            lambda: (
                "delete  /registry/rolebindings/default/intern" in operator.run(log + " | tail")
            ),
            READY_DEADLINE_S,
            "the shipped deletions",
        )
        *advice, suggestion = operator.run(log + " >log", with_errors=True).splitlines()
        assert any("Stop kube-controller-manager" in line for line in advice)
        first, last = map(int, re.findall(r"--deleted (\d+)\.\.(\d+)$", suggestion)[0])
        too_late = f"etcdctl restore /registry/ --from backups --rev {last - 1} --dry-run"
        assert f"Use --rev {first - 1} " in operator.run(too_late, with_errors=True)
        assert "Warning" not in operator.run(suggestion, with_errors=True)

        with server.controllers():
            server.kubectl("scale", "-n", "shop", "deployment", "web", "--replicas=4")
            wait_for_pods(server, 4)
            # Once the garbage collector has removed this one's pod, it has seen the others too.
            server.kubectl("create", "-n", "shop", "deployment", "probe", "--image=web")
            wait_for_pods(server, 5)
            server.kubectl("delete", "-n", "shop", "deployment", "probe")
            wait_for_pods(server, 4)
            assert objects(server) >= before
            assert "Active" in server.kubectl("get", "namespace", "shop")[1]
            assert "NotFound" in server.kubectl("get", "-n", "default", "rolebinding", "intern")[0]
