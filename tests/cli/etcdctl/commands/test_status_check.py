"""`etcdctl cluster status --check` on real processes. Each fault ends with its remedy, and OK."""

import json
import signal
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest
import time_machine

from etcdpy import Client
from etcdpy.cli.etcdctl.v2.etcdctl import main as v2_main
from tests.cli.etcdctl.in_process import run
from tests.cli.init.commands import init
from tests.harness.auth_requests import basic, http
from tests.harness.cluster import Cluster, request_json
from tests.harness.deadlines import DEADLINE_S
from tests.harness.healing import KEYS, HealingCluster, keys_of, wipe
from tests.harness.metrics import metrics
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member, ServerError, wait_until
from tests.harness.releases import PREVIOUS, unpack_release
from tests.harness.secure import Files
from tests.harness.unready import Unready, restart_unready

RULES = "etcdpy.server.monitoring.problem_rules"
CODES = {"OK": 0, "WARNING": 1, "CRITICAL": 2, "UNKNOWN": 3}


def etcdctl(members, *words):
    endpoints = ",".join(member.client_url for member in members)
    code, out, err = run(list(words), {"ETCDCTL_ENDPOINTS": endpoints}, b"", "/")
    return code, out.decode(), err.decode()


def expect(members, status, *texts, flags=(), never=""):
    """Wait until the first line has this status and these texts, and return the output."""
    outputs = []

    def is_shown():
        # The disk of the machine that runs the tests may be nearly full.
        code, out, err = etcdctl(members, "cluster", "status", "--check", "--accept=disk", *flags)
        outputs.append(out)
        word, _, line = out.partition("\n")[0].partition(": ")
        assert (code, err) == (CODES[word], ""), out
        assert word != never, out
        return word == status and all(text in line for text in texts)

    try:
        wait_until(is_shown, DEADLINE_S, f"{status} {texts}")
    except ServerError as error:
        pytest.fail(f"{error}: {outputs[-1]}")
    return outputs[-1]


def restart(cluster, member, *options):
    member.stop()
    member.options += options
    cluster.restart([member])


@pytest.fixture
def single(tmp_path):
    with Member(Kind.ETCDPY, tmp_path) as member:
        yield member


@pytest.mark.slow
def test_lost_voters_are_a_warning_and_then_critical(tmp_path):
    with HealingCluster(tmp_path, 3, size=3) as cluster:
        leader = cluster.start().leader()
        (second, third) = cluster.followers()
        members = cluster.members
        expect(members, "OK", never="CRITICAL")
        wipe(third)
        down = f"{third.name} is down", f"Start or reconnect {third.name}"
        expect(members, "WARNING", *down, never="CRITICAL")
        code, out, _ = etcdctl([leader], "cluster", "status")
        assert (code, out.partition("\n")[0].endswith("size 3, 3 voting, 1 down")) == (0, True)
        third.launch()
        expect(members, "OK", never="CRITICAL")
        standby = cluster.launch_another()
        expect(members, "OK", never="CRITICAL")
        for member in (second, third, standby):
            member.kill()
        expect([leader], "CRITICAL", "no quorum", "start or reconnect", flags=["--accept=quorum"])
        cluster.restart([second, third])
        expect([leader], "WARNING", f"{standby.name} is down", "start that standby")
        standby.launch()
        expect(members, "OK")
        assert keys_of(third) == KEYS


@pytest.mark.slow
def test_an_upgrade_from_the_previous_release_is_never_critical(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 3) as cluster:
        members = cluster.members
        current = cluster.members[0].sources
        for member in members:
            member.sources = unpack_release(PREVIOUS)
        for member in [*cluster.start().followers(), cluster.leader()]:
            expect(members, "OK", never="CRITICAL")
            member.stop()
            expect(members, "WARNING", f"{member.name} is down", never="CRITICAL")
            member.sources = current
            member.launch()
        expect(members, "OK", never="CRITICAL")


@pytest.mark.slow
def test_a_suspended_member_is_critical_until_it_is_replaced(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 3, links=True).start() as cluster:
        member = cluster.followers()[0]
        restart_unready(cluster, member, Unready.SUSPENDED)
        expect([cluster.leader()], "CRITICAL", f"{member.name} is suspended")
        cluster.replace(member)
        expect(cluster.members, "OK")


def test_a_member_that_cannot_be_asked_is_critical(single):
    expect([single], "CRITICAL", "no endpoint serves", single.client_url, never="OK")
    single.start().send_signal(signal.SIGSTOP)
    expect([single], "CRITICAL", "no response", flags=["--command-timeout=300ms"], never="OK")
    single.send_signal(signal.SIGCONT)
    expect([single], "OK")


@pytest.mark.parametrize(
    "flag", ["--accept=typo", "-w=fields", "word", "--typo", "--cacert=/missing"]
)
def test_a_wrong_command_line_cannot_tell(single, flag):
    expect([single], "UNKNOWN", flags=[flag])
    assert etcdctl([single], "cluster", "status", "--accept=disk")[0] == 128


@pytest.mark.slow
def test_a_quota_warns_before_its_alarm(single):
    single.options += ("--quota-keys=10",)
    single.start()
    for count, status, text in [(7, "OK", ""), (1, "WARNING", "90%"), (3, "CRITICAL", "delete")]:
        for _ in range(count):
            single.request("POST", "/v2/keys/queue", {"value": "1"})
        expect([single], status, text)
    single.wait_for_log("the cluster has a problem: m1 uses 90% of --quota-keys")
    code, out, _ = etcdctl([single], "cluster", "status", "--check", "--accept=disk", "-w", "json")
    found = [(one["name"], one["severity"]) for one in json.loads(out)["problems"]]
    assert (code, json.loads(out)["status"]) == (2, "critical")
    assert found == [("alarm", "critical"), ("quota", "warning")]
    single.request("DELETE", "/v2/keys/queue?recursive=true")
    expect([single], "OK")
    single.wait_for_log("the problem has ended [quota]")


def test_two_clusters_with_equal_ids_are_told_apart(tmp_path):
    url = f"http://127.0.0.1:{free_port()}"
    flags = f"--initial-advertise-peer-urls={url}", f"--initial-cluster=m1={url}"
    for name in "ab":
        (tmp_path / name).mkdir()
    with (
        Member(Kind.ETCDPY, tmp_path / "a", *flags).start() as one,
        Member(Kind.ETCDPY, tmp_path / "b", *flags).start() as other,
    ):
        cluster_id = json.loads(etcdctl([one], "cluster", "status", "-w=json")[1])["cluster_id"]
        texts = (f"{member.client_url} in {cluster_id}" for member in (one, other))
        expect([one, other], "CRITICAL", *texts, never="OK")


@pytest.mark.slow
def test_another_cluster_at_an_address_in_join_is_critical(tmp_path):
    with HealingCluster(tmp_path, 3, size=3) as cluster:
        for member in cluster.members:
            member.constants["etcdpy.server.member.other_clusters.INTERVAL_S"] = 0.2
        first, *others = cluster.start().members
        options = first.options
        for member in cluster.members:
            member.kill()
        first.options += ("--force-new-cluster",)
        first.start()
        for member in others:
            wipe(member)
        second = others[0]
        second.options = (f"--initial-cluster={second.name}={second.peer_url}",)
        second.start()
        out = expect([first], "CRITICAL", f"{second.peer_url} in --join belongs to another cluster")
        assert "start more machines" not in out + etcdctl([first], "cluster", "status")[1]
        assert metrics(first.client_url)["etcdpy_problem", "split"] == 1
        wipe(second)
        second.options = options
        for member in others:
            member.launch()
        expect(cluster.members, "OK")
        assert keys_of(second) == KEYS


@pytest.mark.slow
def test_different_flags_and_a_wrong_clock_are_named(tmp_path):
    with Cluster(Kind.ETCDPY, tmp_path, 3, clocks=True).start() as cluster:
        leader = cluster.leader()
        (odd, _) = cluster.followers()
        odd.move_clock(-3600)
        text = f"the clock of {odd.name} differs"
        wait_until(
            lambda: expect([leader], "WARNING", text).count("differs") == 1, DEADLINE_S, text
        )
        odd.move_clock(0)
        expect([leader], "OK")
        mutual_tls = Files.make(tmp_path / "files").flags()
        mutual_tls.append(f"--listen-client-urls={odd.client_url},https://127.0.0.1:{free_port()}")
        for options, text in [
            (["--enable-v2=false"], f"{odd.name} runs without --enable-v2"),
            (mutual_tls, f"without --client-cert-auth, unlike {odd.name}"),
            ([f"--backup-url={tmp_path}/backup"], f"without --backup-url, unlike {odd.name}"),
        ]:
            odd.stop()
            odd.options += (*options,)
            odd.launch()
            expect([leader], "WARNING", text)
            odd.options = odd.options[: -len(options)]
        restart(cluster, odd)
        expect(cluster.members, "OK")


def test_v3_authentication_alone_is_no_problem_and_cannot_be_accepted(single):
    single.start()
    root = ["--user=root:secret"]
    for path, body in {
        "user/add": {"name": "root", "password": "secret"},
        "user/grant": {"user": "root", "role": "root"},
        "enable": {},
    }.items():
        assert request_json(single.client_url, "POST", f"/v3/auth/{path}", body).status == 200
    expect([single], "OK", flags=root)
    expect([single], "UNKNOWN", "user name is empty")
    down = SimpleNamespace(client_url=f"http://127.0.0.1:{free_port()}")
    expect([single, down], "UNKNOWN", "authentication failed", flags=["--user=root:wrong"])
    assert http(single, "PUT", "/v2/keys/a?value=1", None, basic("root:secret")).status == 201
    expect([single], "OK", flags=root)
    expect([single], "UNKNOWN", "--accept takes", flags=[*root, "--accept=open-api"])


def test_v2_authentication_alone_is_no_problem_and_only_root_learns_that(single):
    def v2(*words):
        variables = {"ETCDCTL_ENDPOINTS": single.client_url}
        assert run(list(words), variables, b"", "/", v2_main)[0] == 0

    single.start()
    v2("user", "add", "root:secret")
    assert single.request("PUT", "/v2/auth/enable").status == 200
    root = ["--user=root:secret"]
    expect([single], "UNKNOWN", "only a root user")
    assert "store_id" not in etcdctl([single], "cluster", "status", "-w=json")[1]
    with Client([single.client_url], user="root", password="secret") as client:
        client.put("a", "1")
    expect([single], "OK", flags=root)


@pytest.mark.slow
def test_a_backup_that_one_member_or_all_cannot_use(tmp_path):
    share = tmp_path / "share"
    own_disk = tmp_path / "own"
    for folder in (share, own_disk):
        folder.mkdir()

    def mount(member, target):
        (tmp_path / "new").symlink_to(target)
        (tmp_path / "new").rename(tmp_path / f"{member.name}.mount")

    with Cluster(Kind.ETCDPY, tmp_path, 3) as cluster:
        for member in cluster.members:
            mount(member, share)
            member.options += (f"--backup-url={tmp_path}/{member.name}.mount",)
            for name in ("RETRY_S", "INTERVAL_S"):
                member.constants[f"etcdpy.server.backup.access.{name}"] = 0.2
            member.constants |= {f"{RULES}.BRIEF_S": 3, f"{RULES}.LASTING_S": 4}
        leader = cluster.start().leader()
        (follower, _) = cluster.followers()
        mount(follower, own_disk)
        expect([leader], "WARNING", f"{follower.name} cannot use", "mounted")
        mount(follower, share)
        expect([leader], "OK")
        mount(leader, "/dev/null")
        leader.request("PUT", "/v2/keys/a", {"value": "1"})
        expect([follower], "CRITICAL", "failing or behind", "backup-target.md")
        mount(leader, share)
        expect([follower], "OK")


@pytest.mark.slow
def test_a_certificate_warns_near_its_end(single, tmp_path):
    folder = tmp_path / "prod"

    def issue(life_days, left_days, *words):
        began = datetime.now(UTC) - timedelta(days=life_days - left_days)
        with time_machine.travel(began):
            init(str(folder), "127.0.0.1", f"--days={life_days}", *words)

    issue(1000, 31)
    certificate = folder / "127.0.0.1/member.pem"
    single.options += (
        f"--listen-client-urls={single.client_url},https://127.0.0.1:{free_port()}",
        f"--cert-file={certificate}",
        f"--key-file={certificate.with_name('member-key.pem')}",
        f"--listen-peer-urls={single.peer_url},https://127.0.0.1:{free_port()}",
        f"--peer-cert-file={certificate}",
        f"--peer-key-file={certificate.with_name('member-key.pem')}",
        f"--peer-trusted-ca-file={certificate.with_name('ca.pem')}",
    )
    expect([single.start()], "OK")
    for life_days, left_days, status, text in [
        (1000, 29.5, "WARNING", "expires in 29 days"),
        (90, 10, "OK", ""),
        (90, 7.5, "WARNING", "--renew"),
        (90, 6.5, "CRITICAL", "expires in 6 days"),
        (1, 0.5, "OK", ""),
        (1, -1, "CRITICAL", "has expired"),
        (90, 90, "OK", ""),
    ]:
        issue(life_days, left_days, "--renew")
        expect([single], status, text)
    whole = certificate.read_text()
    certificate.write_text("torn")
    expect([single], "WARNING", "would not restart")
    certificate.write_text(whole)
    expect([single], "OK")
    init(str(tmp_path / "other"), "127.0.0.1")
    for source, status, text in [("other", "WARNING", "lacks the CA"), ("prod", "OK", "")]:
        certificate.with_name("ca.pem").write_text((tmp_path / source / "ca.pem").read_text())
        expect([single], status, text)


def test_files_that_a_restart_needs_and_disabled_authentication(single, tmp_path):
    password = tmp_path / "password"
    root = ["--user=root:secret"]
    password.write_text("secret")
    single.options += (f"--root-password-file={password}",)
    single.launch()
    for path, status in [(password, "WARNING"), (single.data_dir, "CRITICAL")]:
        expect([single], "OK", flags=root)
        moved = path.rename(tmp_path / "moved")
        expect([single], status, "restart", "[damage]", flags=root)
        moved.rename(path)
    with Client([single.client_url], user="root", password="secret") as client:
        client.auth.disable()
    variables = {"ETCDCTL_ENDPOINTS": single.client_url}
    assert run(["--username=root:secret", "auth", "disable"], variables, b"", "/", v2_main)[0] == 0
    expect([single], "WARNING", "disabled in both APIs")
    single.stop()
    single.launch()
    expect([single], "OK", flags=root)
