"""A real API server accepts the Kubernetes manifest of deploy/."""

from pathlib import Path

import pytest
import yaml

from tests.acceptance.kubernetes import ApiServer
from tests.deploy.network import DEPLOY
from tests.harness.deadlines import scaled
from tests.harness.process import Kind, Member, wait_until

pytestmark = pytest.mark.acceptance

DRY_RUN = ("apply", "--dry-run=server", "--validate=strict", "--filename=-")


def test_the_manifest_passes_strict_validation_and_the_restricted_policy(tmp_path: Path) -> None:
    manifest = (DEPLOY / "kubernetes.yaml").read_text()
    documents = list(yaml.safe_load_all(manifest))
    with (
        Member(Kind.ETCDPY, tmp_path / "member").start() as member,
        ApiServer(tmp_path / "api", [member.client_url]) as server,
    ):
        server.start()
        labels = [f"pod-security.kubernetes.io/{mode}=restricted" for mode in ("warn", "enforce")]
        assert server.kubectl("label", "namespace", "default", *labels) == [
            "namespace/default labeled"
        ]

        # The admission controller learns of the labels asynchronously.
        def is_warned() -> bool:
            lax = manifest.replace("runAsNonRoot: true", "runAsNonRoot: false")
            return "would violate PodSecurity" in "".join(server.kubectl(*DRY_RUN, stdin=lax))

        wait_until(is_warned, scaled(120), "a warning about a pod that may run as root")
        lines = server.kubectl(*DRY_RUN, stdin=manifest)
        assert [line.partition("/")[2] for line in lines] == [
            f"{document['metadata']['name']} created (server dry run)" for document in documents
        ], lines
        misspelled = manifest.replace("readinessProbe", "readynessProbe")
        assert "unknown field" in "".join(server.kubectl(*DRY_RUN, stdin=misspelled))
