"""The check reports what would fail a restart, and a client URL at which nothing listens."""

import os
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from tests.cli.init.commands import init
from tests.harness.certificates import Authority
from tests.harness.commands import ETCDCTL
from tests.harness.deadlines import DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import Kind, Member, wait_until

pytestmark = pytest.mark.slow


class WrappedMember(Member):
    wrapper = ()
    ctl = ETCDCTL

    def command(self):
        return [*self.wrapper, *super().command()]

    def wrap(self, *wrapper):
        if not shutil.which(wrapper[0]) or subprocess.call([*wrapper, "true"]):
            pytest.skip(f"needs {wrapper[0]}, and the permission to use it")
        self.wrapper = wrapper


@pytest.fixture
def single(tmp_path):
    with WrappedMember(Kind.ETCDPY, tmp_path) as member:
        yield member


def etcdctl(member, *words):
    command = [*member.ctl, f"--endpoints={member.client_url}", *member.ctl_flags, *words]
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


def expect(member, status, text="", accepted="disk"):
    """By default, accept that the disk of the machine that runs the tests is nearly full."""

    def is_shown():
        out = etcdctl(member, "cluster", "status", "--check", f"--accept={accepted}")
        print(line := out.partition("\n")[0])
        return line.startswith(status) and text in line

    wait_until(is_shown, DEADLINE_S, f"{status} {text}")


@pytest.mark.parametrize("flag", ["root-password", "join-token", "backup-key", "key"])
def test_a_secret_that_is_unreadable_or_empty(single, tmp_path, flag):
    if os.geteuid() == 0:
        single.wrap("setpriv", "--bounding-set=-dac_override,-dac_read_search")
    path = tmp_path / "secret"
    secret = "s" * 40
    if flag == "key":
        init(str(tmp_path / "prod"), "127.0.0.1")
        secret = (tmp_path / "prod/127.0.0.1/member-key.pem").read_text()
        single.options += (
            f"--listen-client-urls={single.client_url},https://127.0.0.1:{free_port()}",
            f"--cert-file={tmp_path}/prod/127.0.0.1/member.pem",
        )
    elif flag == "backup-key":
        (tmp_path / "backup").mkdir()
        single.options += (f"--backup-url=file://{tmp_path}/backup",)
    elif flag == "join-token":
        single.options += ("--auto-repair",)
    else:
        single.ctl_flags = [f"--user=root:{secret}"]
    path.write_text(secret)
    for one in tmp_path.rglob("*"):
        os.utime(one, (1, 1))  # recent TLS files are read again in any case
    single.options += (f"--{flag}-file={path}",)
    single.launch()
    expect(single, "OK")
    path.chmod(0)
    expect(single, "WARNING", "permission denied")
    path.chmod(0o600)
    expect(single, "OK")
    path.write_text("")
    expect(single, "WARNING", "would not restart")
    path.write_text(secret)
    expect(single, "OK")


def test_a_read_that_hangs_delays_neither_requests_nor_the_stop(single, tmp_path):
    path = tmp_path / "token"
    path.write_text("s" * 40)
    single.options += ("--auto-repair", f"--join-token-file={path}")
    single.constants["etcdpy.server.monitoring.machine_rules.HUNG_S"] = 1
    expect(single.start(), "OK")
    os.mkfifo(tmp_path / "pipe")
    (tmp_path / "pipe").rename(path)
    expect(single, "WARNING", "hangs")
    assert etcdctl(single, "put", "a", "b") == "OK\n"
    single.stop()


@pytest.mark.parametrize("directory", ["log", "snapshots"])
def test_deleted_files_of_the_store(single, tmp_path, directory):
    single.options += ("--snapshot-count=30",)
    single.start()
    etcdctl(single, "put", "a", "kept")
    for _ in range(30):
        single.request("PUT", "/v2/keys/a?value=b")
    single.wait_for_log("saved snapshot")
    expect(single, "OK")
    for path in (single.data_dir / "member" / directory).glob("0*"):
        path.unlink()
    expect(single, "CRITICAL", "etcdctl snapshot save")
    etcdctl(single, "snapshot", "save", f"{tmp_path}/saved")
    single.stop()
    shutil.rmtree(single.data_dir)
    etcdctl(
        single,
        *("snapshot", "restore", f"{tmp_path}/saved", f"--data-dir={single.data_dir}"),
        *("--name=m1", f"--initial-cluster={single.initial_cluster}"),
        f"--initial-advertise-peer-urls={single.peer_url}",
    )
    expect(single.start(), "OK")
    assert etcdctl(single, "get", "a") == "a\nkept\n"


@pytest.mark.heavy
def test_a_disk_without_inodes(single, tmp_path):
    (disk := tmp_path / "disk").mkdir()
    mount = 'mount -t tmpfs -o size=1g,nr_inodes=200 none "$0" && exec "$@"'
    single.wrap("unshare", "-rm", "sh", "-c", mount, str(disk))
    single.data_dir = disk / "data"
    single.options += ("--snapshot-count=30",)
    other = Path(f"/proc/{single.start().pid}/root{disk}/other")

    def leave(count):
        shutil.rmtree(other, ignore_errors=True)
        other.mkdir()
        for number in range(os.statvfs(other).f_favail - count):
            (other / str(number)).touch()

    for count, *shown in [(9, "WARNING", "inodes"), (0, "CRITICAL", "df -i"), (99, "OK")]:
        leave(count)
        expect(single, *shown, accepted="learner")
    leave(0)
    wait_until(lambda: not etcdctl(single, "put", "a", "b"), DEADLINE_S, "the next snapshot")
    assert single.wait_exit() == 1
    assert "no free inodes" in single.log_tail(1)


def test_a_client_url_at_which_nothing_listens(single):
    url = f"http://127.0.0.1:{(port := free_port())}"
    single.options += (f"--advertise-client-urls={url}",)
    expect(single.start(), "WARNING", f"does not listen at {url}")
    with socket.create_server(("127.0.0.1", port)):  # as a reverse proxy does
        expect(single, "OK")
    expect(single, "WARNING", "--listen-client-urls")
    single.stop()
    single.options += (f"--listen-client-urls={single.client_url},{url}",)
    expect(single.start(), "OK")


@pytest.mark.parametrize(
    ("listened", "advertised", "status"),
    [
        ("127.0.0.1", "192.0.2.1", "WARNING"),  # the machine's own address
        ("127.0.0.1", "192.0.2.2", "OK"),  # a load balancer
        ("0.0.0.0", "192.0.2.1", "OK"),  # a port that the firewall redirects
        ("0.0.0.0", "localhost", "OK"),  # a container's published port
    ],
)
def test_a_client_url_that_may_be_translated(single, listened, advertised, status):
    network = 'ip link set lo up && ip address add 192.0.2.1/32 dev lo && exec "$@"'
    single.wrap("unshare", "-n", "sh", "-c", network, "sh")
    single.options += (
        f"--listen-client-urls={single.client_url.replace('127.0.0.1', listened)}",
        f"--advertise-client-urls=http://{advertised}:80",
    )
    single.launch()
    single.wait_for_log("ready to serve client requests")
    single.ctl = "nsenter", "-n", f"-t{single.pid}", Path(sys.executable).with_name("etcdctl")
    for _ in range(2):  # the first check may precede the first result
        expect(single, status)


def test_localhost_may_mean_ipv6(single):
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("needs IPv6")
    single.options += (
        f"--listen-client-urls={single.client_url},http://[::1]:{(port := free_port())}",
        f"--advertise-client-urls=http://localhost:{port}",
    )
    single.start()
    for _ in range(2):  # the first check may precede the first result
        expect(single, "OK")


def test_an_unreadable_revocation_list_is_reported_and_stays_in_use(single, tmp_path):
    if os.geteuid() == 0:
        single.wrap("setpriv", "--bounding-set=-dac_override,-dac_read_search")
    ca = Authority(tmp_path)
    url = f"https://127.0.0.1:{free_port()}"
    pair = ca.issue("member", "member")
    crl = ca.revoke(tmp_path / "crl")
    os.utime(crl, (1, 1))
    single.options += (
        f"--listen-client-urls={single.client_url},{url}",
        *(f"--cert-file={pair.cert}", f"--key-file={pair.key}"),
        *(f"--trusted-ca-file={ca.path}", f"--client-crl-file={crl}"),
    )
    single.start()
    flags = f"--endpoints={url}", f"--cacert={ca.path}", f"--cert={pair.cert}", f"--key={pair.key}"
    for mode, *shown in [(0o600, "OK"), (0, "WARNING", "revocation list"), (0o600, "OK")]:
        crl.chmod(mode)
        subprocess.run([*ETCDCTL, *flags, "put", "a", "b"], check=True)
        expect(single, *shown)


@pytest.mark.parametrize("directory", ["log", "snapshots"])
def test_a_directory_that_is_not_writable(single, directory):
    if os.geteuid() == 0:
        single.wrap("setpriv", "--bounding-set=-dac_override,-dac_read_search")
    single.start()
    for mode, *shown in [(0o500, "CRITICAL", "owner and mode"), (0o700, "OK")]:
        (single.data_dir / "member" / directory).chmod(mode)
        expect(single, *shown)


def test_a_log_that_is_replaced_by_its_copy(single, tmp_path):
    """Later writes go to the unlinked file, so a restart loses them."""
    expect(single.start(), "OK")
    (path,) = single.data_dir.glob("member/log/0*")
    shutil.copy(path, tmp_path / "copy").rename(path)
    expect(single, "CRITICAL", "was replaced")


@pytest.mark.parametrize(
    "fault", ["owner", "owner with access", "mode", "directory's owner", "no directory"]
)
def test_an_audit_log_that_fails_on_a_sound_disk(single, tmp_path, fault):
    if os.geteuid() != 0:
        pytest.skip("only root can give a file to another user")
    single.wrap("setpriv", "--bounding-set=-dac_override,-dac_read_search,-fowner")
    directory = tmp_path / "audit logs"
    directory.mkdir()
    path = directory / "audit.log"
    single.options += (f"--audit-log={path}",)
    expect(single.start(), "OK")
    path.rename(tmp_path / "rotated.log")  # as logrotate does
    if fault == "no directory":
        directory.rmdir()
        cause = "no such file or directory"
    elif fault == "directory's owner":
        os.chown(directory, 54321, 54321)
        cause = f"{directory} belongs to user 54321"
    elif fault == "mode":
        path.touch(0o400)
        cause = f"{path} belongs to root and has mode -r--------"
    else:
        path.touch()
        path.chmod(0o600 if fault == "owner" else 0o666)
        os.chown(path, 54321, 54321)
        cause = f"{path} belongs to user 54321"
    etcdctl(single, "put", "delayed-key", "b")
    expect(single, "WARNING", "cannot write its audit log")
    report = etcdctl(single, "cluster", "status", "--check", "--accept=disk")
    assert cause in report
    assert "its disk" not in report
    single.wait_for_log(cause)
    if fault == "no directory":
        assert f"create the directory {directory}" in report
        directory.mkdir()
    elif fault == "directory's owner":
        assert "give root access to that directory" in report
        os.chown(directory, 0, 0)
    else:
        command = report.partition("run: ")[2].partition(";")[0].partition(" [audit-log]")[0]
        subprocess.run(["sh", "-c", command], check=True)
    expect(single, "OK")
    assert "delayed-key" in path.read_text()
