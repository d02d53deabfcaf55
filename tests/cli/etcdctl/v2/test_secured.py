"""The v2 commands work with a member that has mutual TLS and authentication."""

from dataclasses import replace

from tests.cli.etcdctl.v2.our_etcdctl import OurCtl
from tests.conformance.tls_auth_fixtures import files, member
from tests.harness.patient_etcdctl import PATIENT_FLAGS
from tests.harness.process import Member

__all__ = ["files", "member"]


def test_the_certificate_and_password_are_sent(member: Member) -> None:
    ctl = OurCtl(member)
    assert ctl("set", "/a", "1") == "1\n"
    assert "cluster is healthy" in ctl("cluster-health")


def test_a_server_certificate_from_another_ca_is_rejected(member: Member) -> None:
    ctl = OurCtl(member)
    ctl.options = PATIENT_FLAGS["2"]  # and no CA
    result = replace(ctl.run("--no-sync", "get", "/a"), out="")
    assert result.code == 4
    assert "error #0: x509: certificate signed by unknown authority" in result.err
