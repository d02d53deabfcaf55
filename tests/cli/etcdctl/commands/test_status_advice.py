"""The remedies that `etcdctl cluster status --check` prints are the ones that work."""

import shutil
import signal
from datetime import UTC, datetime, timedelta

import pytest
import time_machine

from etcdpy.base.problems import Problem
from etcdpy.cli.etcdctl.commands.healing.verdict import find_problems
from etcdpy.client.core.blocking import BlockingChannel
from etcdpy.http.grpc.client_call import TIMED_OUT
from etcdpy.server.monitoring.reasons import explain_no_quorum
from etcdpy.server.monitoring.report.collector import NO_RESPONSE, UNREACHABLE
from etcdpy.server.monitoring.report.sample import Trouble
from tests.cli.etcdctl.in_process import run
from tests.cli.init.commands import init
from tests.harness.cluster import Cluster, ClusterMember
from tests.harness.deadlines import DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.prelude import with_prelude
from tests.harness.process import Kind, Member, wait_until
from tests.server.monitoring.report.samples import merge, sample

SLOW_SAMPLES = """
    import asyncio
    from etcdpy.server.monitoring.report.peer_route import SampleRoute
    async def serve(self, exchange, serve=SampleRoute.serve):
        await asyncio.sleep(3)
        await serve(self, exchange)
    SampleRoute.serve = serve
"""


def check(endpoints, *flags):
    words = ["cluster", "status", "--check", "--accept=disk", f"--command-timeout={DEADLINE_S}s"]
    code, out, _ = run([*words, *flags], {"ETCDCTL_ENDPOINTS": endpoints}, b"", "/")
    return code, out.decode()


def wait_for(text, member, *flags):
    wait_until(lambda: text in check(member.client_url, *flags)[1], DEADLINE_S, text)


def test_a_malformed_endpoint_cannot_tell_and_hides_no_outage(tmp_path):
    with Member(Kind.ETCDPY, tmp_path) as member:
        for wrong in ("htp://127.0.0.1:1", "127.0.0.1", "http://127.0.0.1:99999"):
            code, out = check(wrong)
            assert (code, "use HOST:PORT" in out) == (3, True), out
        both = f"{member.client_url},127.0.0.1"
        assert check(both)[0] == 2
        wait_for("OK", member.start())
        assert check(both)[0] == 3


@pytest.mark.slow
def test_a_login_that_keeps_stalling_is_shown_but_not_a_single_one(tmp_path, monkeypatch):
    (tmp_path / "password").write_text("secret")
    root = "--user=root:secret"
    stalls = []
    log_in = BlockingChannel.log_in
    monkeypatch.setattr(
        BlockingChannel, "log_in", lambda *given: stalls.pop() if stalls else log_in(*given)
    )
    with Member(Kind.ETCDPY, tmp_path, f"--root-password-file={tmp_path}/password") as member:
        member.launch()
        wait_for("OK", member, root)
        for count, expected in [(100, 1), (1, 0), (2, 0), (0, 0)]:
            stalls[:] = [TIMED_OUT] * count
            code, out = check(member.client_url, root)
            assert (code, "slow-disk.md" in out) == (expected, bool(expected)), out


@pytest.mark.heavy
def test_the_check_waits_for_slow_members_but_a_frozen_one_is_down(tmp_path, monkeypatch):
    arguments = ClusterMember.arguments
    skipped = len(Kind.ETCDPY.command())
    monkeypatch.setattr(
        ClusterMember, "arguments", lambda m: [*with_prelude(SLOW_SAMPLES), *arguments(m)[skipped:]]
    )
    with Cluster(Kind.ETCDPY, tmp_path, 3).start() as cluster:
        asked, frozen = cluster.followers()
        code, out = check(asked.client_url)
        assert code == 0, out
        frozen.send_signal(signal.SIGSTOP)
        wait_for(f"{frozen.name} is down", asked)
        frozen.send_signal(signal.SIGCONT)
        wait_for("OK", asked)


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_silent_members_are_down_but_only_a_warning_while_there_is_a_leader(role):
    report = merge(sample(role=role), NO_RESPONSE, NO_RESPONSE)
    assert [row["state"] for row in report["members"]] == ["voting", "down", "down"]
    assert "Too few voters" not in str(report)
    assert {one["severity"] for one in report["problems"]} == {"warning"}
    assert "--command-timeout" in str(report["problems"])
    assert report["advice"]  # a script may wait for none before it restarts the next member


@pytest.mark.parametrize("has_leader", [True, False])
def test_recovery_is_advised_only_without_a_leader(has_leader):
    own = sample(role="leader") if has_leader else sample(leader_id=0)
    reason = explain_no_quorum("m3")
    for other in (NO_RESPONSE, UNREACHABLE, sample(leader_id=0)._replace(trouble=Trouble(*reason))):
        outcomes = {"a": merge(own, other, UNREACHABLE), "b": Problem("endpoint", reason.remedy)}
        text = " ".join(one.text for one in find_problems(outcomes))
        assert text.count("etcdpy recover") == (0 if has_leader else 2), text


@pytest.mark.slow
@pytest.mark.parametrize("left_days", [25, 89])
def test_a_ca_warns_until_the_member_has_a_certificate_of_the_next(tmp_path, left_days):
    prod = tmp_path / "prod"
    new = tmp_path / "next"
    own = tmp_path / "prod/127.0.0.1"
    with time_machine.travel(datetime.now(UTC) - timedelta(days=3650 - left_days)):
        init(prod, "127.0.0.1")

    def expect_warning():
        code, out = check(member.client_url)
        assert (code, "#replace-the-ca" in out, "--renew" in out) == (1, True, False), out

    with Member(Kind.ETCDPY, tmp_path) as member:
        member.options += (
            f"--listen-client-urls={member.client_url},https://127.0.0.1:{free_port()}",
            f"--cert-file={own}/member.pem",
            f"--key-file={own}/member-key.pem",
            f"--trusted-ca-file={own}/ca.pem",
        )
        member.start()
        expect_warning()
        assert "#replace-the-ca" in init(prod, "--renew")
        init(new, "127.0.0.1")
        (prod / "ca.pem").write_text((prod / "ca.pem").read_text() + (new / "ca.pem").read_text())
        init(prod)
        member.stop()  # so that no earlier result is reused
        member.start()
        expect_warning()
        shutil.copy(new / "ca-key.pem", prod)
        assert "#replace-the-ca" not in init(prod, "--renew")
        wait_for("OK", member)
