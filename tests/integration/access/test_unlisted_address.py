"""A member that dials from an address that its certificate lacks names both, and no lost quorum."""

import asyncio

import pytest

from etcdpy.http.tls.source_check import describe_own_mismatch
from tests.harness.certificates import Authority
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind
from tests.harness.secure import Files, SecureMember, wait_for_condition


def make_pair(tmp_path, files: Files, dialing, *options):
    """Return two founders. The second dials with the certificate `dialing`."""
    own = [f"--peer-client-cert-file={dialing.cert}", f"--peer-client-key-file={dialing.key}"]
    members = [
        SecureMember(
            Kind.ETCDPY,
            tmp_path / name,
            *files.flags(),
            *files.flags("peer-"),
            *flags,
            name=name,
            tls=files.context(),
            has_peer_tls=True,
        )
        for name, flags in (("m0", options), ("m1", own))
    ]
    for member in members:
        member.peers = [f"{one.name}={one.peer_url}" for one in members]
    return members


def issue_elsewhere(authority: Authority):
    return authority.issue("dialing", "dialing", ips=("127.0.0.9",))


def test_a_bound_source_address_counts_instead_of_the_route(tmp_path):
    cert = str(issue_elsewhere(Files.make(tmp_path / "files").authority).cert)
    assert asyncio.run(describe_own_mismatch(cert, "127.0.0.9", "127.0.0.1")) == ""
    assert "dials from 127.0.0.8," in asyncio.run(
        describe_own_mismatch(cert, "127.0.0.8", "127.0.0.1")
    )


@pytest.mark.slow
def test_a_new_member_names_its_certificate_and_its_address(tmp_path):
    files = Files.make(tmp_path / "files")
    dialing = issue_elsewhere(files.authority)
    first, second = make_pair(tmp_path, files, dialing)
    with first, second:
        first.launch()
        second.launch()
        cause = f"dials from 127.0.0.1, but its certificate {dialing.cert} is valid only for"
        condition = wait_for_condition(second, f"{cause} 127.0.0.9")
        assert "recover" not in condition
        second.wait_for_log(cause)
        files.authority.issue("dialing", "dialing")  # the remedy needs no restart
        second.wait_ready(DEADLINE_S)


def test_a_joining_member_names_them_before_it_exits(tmp_path):
    files = Files.make(tmp_path / "files")
    dialing = issue_elsewhere(files.authority)
    first, second = make_pair(tmp_path, files, dialing)
    first.peers = ()
    second.options = (*second.options, "--initial-cluster-state=existing")
    with first, second:
        first.start()
        second.launch()
        assert second.wait_exit() == 1
        assert f"dials from 127.0.0.1, but its certificate {dialing.cert}" in second.log_text()


def test_a_member_that_is_rejected_for_another_reason_points_to_the_log_of_its_peer(tmp_path):
    files = Files.make(tmp_path / "files")
    dialing = files.authority.issue("dialing", "dialing")
    first, second = make_pair(tmp_path, files, dialing, "--peer-cert-allowed-cn=server")
    first.peers = ()
    second.options = (*second.options, "--initial-cluster-state=existing")
    with first, second:
        first.start()
        second.launch()
        assert second.wait_exit() == 1
        assert "if it rejects this member's certificate, its log says why" in second.log_text()
        assert "dials from" not in second.log_text()
