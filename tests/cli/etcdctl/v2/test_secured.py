"""Commands for the v2 API reach a member with TLS, certificates of clients, and auth on."""

from dataclasses import replace

from tests.cli.etcdctl.v2.ours import OurCtl
from tests.conformance.guarded import files, member
from tests.harness.process import Member

__all__ = ["files", "member"]


def test_certificates_and_password_are_shown(member: Member) -> None:
    ctl = OurCtl(member)
    assert ctl("set", "/a", "1") == "1\n"
    assert "cluster is healthy" in ctl("cluster-health")


def test_a_server_of_another_authority_is_not_believed(member: Member) -> None:
    ctl = OurCtl(member)
    ctl.options = ()
    done = replace(ctl.run("--no-sync", "get", "/a"), out="")
    assert done.code == 4
    assert "error #0: x509: certificate signed by unknown authority" in done.err
