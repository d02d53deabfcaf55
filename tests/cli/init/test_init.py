"""`etcdpy init` writes a cluster's folder, and running it again is safe."""

import itertools
import os
import select
import shutil
import socket
import ssl
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import time_machine
from cryptography import x509

from etcdpy import __version__
from etcdpy.cli.init import variables
from etcdpy.cli.init.authority import Authority
from tests.cli.init.commands import MACHINES, files_in, init, sourced, try_init
from tests.harness.process import ROOT

SECRETS = ("ca-key.pem", "token", "backup.key", "root-password")
FIRST = Path("prod", MACHINES[0])


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return Path("prod")


def changed(before, folder):
    after = files_in(folder)
    names = {name for name in before | after if before.get(name) != after.get(name)}
    return {name for name in names if ".generated" not in name}


def handshake(ca, server, host, client=None):
    """Connect with Python's strict default rules. Each pair is the stem of its two files."""
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    dialling = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    for context, stem in ((serving, server), (dialling, client or server)):
        context.load_cert_chain(f"{stem}.pem", f"{stem}-key.pem")
        context.load_verify_locations(ca)
        context.verify_mode = ssl.CERT_REQUIRED
        context.verify_flags |= ssl.VERIFY_X509_STRICT
    there = ssl.MemoryBIO()
    back = ssl.MemoryBIO()
    ends = [
        dialling.wrap_bio(back, there, server_hostname=host),
        serving.wrap_bio(there, back, server_side=True),
    ]
    with pytest.raises(ssl.SSLWantReadError):
        ends[0].do_handshake()
    with pytest.raises(ssl.SSLWantReadError):
        ends[1].do_handshake()
    for end in ends:
        end.do_handshake()
    return ends[1].getpeercert()["subject"][0][0][1]


def test_secrets_are_private_and_no_machine_gets_the_key_of_the_ca(folder, tmp_path):
    former = os.umask(0)
    try:
        output = init(folder, *MACHINES, "--backup-url", "/mnt/etcdpy-backup")
    finally:
        os.umask(former)
    assert os.listdir(tmp_path) == ["prod"]
    public = {p.name for p in [folder, *folder.rglob("*")] if p.stat().st_mode & 0o077}
    assert public == {"ca.pem", "member.pem", "etcdpy.service", "etcdpy.sh"}
    assert (folder / "ca-key.pem").read_bytes() not in files_in(FIRST).values()
    assert not [name for name in SECRETS if (folder / name).read_text().strip() in output]
    assert f"for ip in {' '.join(MACHINES)}; do" in output
    assert (FIRST / "etcdpy.service").read_text() == (ROOT / "deploy/etcdpy.service").read_text()


def test_a_second_run_changes_nothing(folder):
    init(folder, *MACHINES, "--backup-url", "s3://bucket/prod", "--client-cert-auth")
    before = files_in(folder)
    for words in ((), MACHINES[::-1]):
        assert "No machine's folder in prod has changed" in init(folder, *words)
        assert files_in(folder) == before


@pytest.mark.slow
@pytest.mark.parametrize(
    ("word", "address", "listened"),
    [
        ("10.0.1.10", "10.0.1.10", "https://10.0.1.10:2379,https://127.0.0.1:2379"),
        ("[FD00:0::1]", "fd00::1", "https://[fd00::1]:2379,https://127.0.0.1:2379"),
        ("DB-1.example.com.", "db-1.example.com", "https://0.0.0.0:2379"),
        ("127.0.0.2", "127.0.0.2", "https://127.0.0.2:2379"),
        ("localhost", "localhost", "https://localhost:2379"),
    ],
)
def test_a_certificate_is_valid_for_its_machine_only(folder, word, address, listened):
    init(folder, word, "--client", "app")
    own = folder / address
    assert sourced(own / "etcdpy.env")["ETCD_LISTEN_CLIENT_URLS"] == listened
    for host in (address, "127.0.0.1"):
        assert handshake(folder / "ca.pem", own / "member", host) == "member"
    assert handshake(folder / "ca.pem", own / "member", address, folder / "app") == "app"
    with pytest.raises(ssl.SSLCertVerificationError, match="mismatch"):
        handshake(folder / "ca.pem", own / "member", "10.0.1.99")
    with pytest.raises(ssl.SSLCertVerificationError, match="purpose"):
        handshake(folder / "ca.pem", folder / "app", address)


@pytest.mark.parametrize(
    ("words", "cause"),
    [
        ("prod", "give the address of each machine"),
        ("10.0.1.10 10.0.1.11", "name a folder before the addresses"),
        ("prod 10.0.1.10 10.0.1.10", "10.0.1.10 is repeated"),
        ("prod fd00::1 [FD00:0::1]", "is repeated"),
        ("prod 10.0.1.10 ::ffff:10.0.1.10", "is repeated"),
        *(
            (f"prod {word}", "is not an IP address or a host name")
            for word in ("10.0.1", "10.0.1.256", "10.0.1.10:2379", "https://a", "a,b", "../a", "$a")
        ),
        *((f"prod {word}", "can reach a member") for word in ("0.0.0.0", "::", "fe80::1%eth0")),
        ("prod 127.0.0.1 10.0.1.10", "cannot reach a loopback address"),
        ("prod fd00::1 10.0.1.10", "either IPv4 or IPv6"),
        (f"prod {' '.join(f'm{number}' for number in range(17))}", "at most 16 members"),
        ("pr\nod a", "the folder's path has a control character"),
        ("prod token", "is the name of a file"),
        *(
            (f"prod a --client {name}", "is not a valid name")
            for name in ("member", "CA", "root-key", "../a", "x" * 65)
        ),
        ("prod a --backup-url host:/export", "mount the share"),
        *(
            (f"prod a --backup-url {path}", "the members cannot back up to")
            for path in ("mnt/backup", "/tmp", "/mnt/../var/lib/etcdpy/backup")
        ),
        ("prod a --backup-url gs://bucket", "has the scheme gs"),
        ("prod a --backup-url /a\x1bb", "control character"),
        ("missing/prod a", "missing/prod: no such file or directory"),
    ],
)
def test_a_mistake_gets_its_cause_and_leaves_nothing_behind(words, cause):
    code, output = try_init(*words.split(" "))
    assert (code, cause in output, os.listdir()) == (1, True, [])


def test_a_foreign_folder_is_left_alone(folder):
    folder.mkdir()
    (folder / "ca.pem").write_text("mine")
    assert "is not a folder of etcdpy init" in try_init(folder, *MACHINES)[1]
    (folder / "cluster.json").write_text('{"nodes": 3}')
    assert "cluster.json is invalid: nodes: Extra inputs" in try_init(folder, *MACHINES)[1]
    assert sorted(os.listdir(folder)) == ["ca.pem", "cluster.json"]


@pytest.mark.parametrize("name", [*SECRETS, "ca.pem"])
def test_a_lost_secret_is_never_replaced(folder, name):
    init(folder, *MACHINES)
    (folder / name).unlink()
    before = files_in(folder)
    code, output = try_init(folder, "--renew")
    assert (code, f"{name} is missing" in output, changed(before, folder)) == (1, True, set())


def test_arguments_stay_text_in_every_file():
    text = "a b'\"$(touch pwned)`touch pwned`\\%h#;\u00e9"
    folder = Path(text).absolute()
    init(folder, "db", "--backup-url", f"/{text}")
    settings = folder / "db" / "etcdpy.env"
    assert sourced(settings)["ETCD_BACKUP_URL"] == f"/{text}"
    assert sourced(settings) == variables.parse(settings.read_text())
    (folder / "root-password").write_text(f"\ufeff{text}\r\n")
    init(folder)
    login = sourced(folder / "root.sh")
    assert (login["ETCDCTL_CACERT"], login["ETCDCTL_USER"]) == (f"{folder}/ca.pem", f"root:{text}")
    assert "pwned" not in (folder / "db" / "etcdpy.service").read_text()
    assert os.listdir() == [text]


def test_a_new_machine_changes_only_the_others_join_and_keeps_their_edits(folder):
    init(folder, *MACHINES)
    settings = FIRST / "etcdpy.env"
    edited = settings.read_text().replace("=1h", "=5m").replace("ETCD_ENABLE_CONSOLE", "#OFF")
    settings.write_text(f"{edited}AWS_REGION='a b'", newline="\r\n")
    before = files_in(folder)
    output = init(folder, "10.0.1.13", "--backup-url", "file:///srv/backups")
    assert "keeps its own ETCD_AUTO_COMPACTION_RETENTION, ETCD_ENABLE_CONSOLE." in output
    names = {Path(name).name for name in changed(before, folder) if "10.0.1.13" not in name}
    assert names == {"cluster.json", "root.sh", "etcdpy.env"}
    values = sourced(settings)
    assert values["ETCD_JOIN"] == sourced(folder / "10.0.1.13/etcdpy.env")["ETCD_JOIN"]
    assert (values["ETCD_JOIN"].count("https://"), values["ETCD_CLUSTER_SIZE"]) == (4, "3")
    assert (values["ETCD_AUTO_COMPACTION_RETENTION"], values["AWS_REGION"]) == ("5m", "a b")
    assert values["ETCD_BACKUP_URL"] == "/srv/backups"
    assert "ETCD_ENABLE_CONSOLE" not in values
    init(folder, "--remove", MACHINES[1], "--backup-url", "")
    assert MACHINES[1] not in sourced(settings)["ETCD_JOIN"]
    assert "ETCD_BACKUP_URL" not in sourced(settings)


@pytest.mark.parametrize(("count", "size"), [(1, 1), (2, 2), (3, 3), (4, 3), (5, 5), (16, 9)])
def test_machines_that_would_tolerate_no_more_failures_are_standbys(folder, count, size):
    output = init(folder, *(f"m{number}" for number in range(count)))
    assert ("Add a third" in output) == (count == 2)
    assert sourced(folder / "m0/etcdpy.env")["ETCD_CLUSTER_SIZE"] == str(size)


def test_a_lost_folder_is_rebuilt(folder):
    init(folder, *MACHINES)
    before = files_in(folder)
    shutil.rmtree(FIRST)
    assert f"Updated the folders of {MACHINES[0]} in prod" in init(folder)
    assert changed(before, folder) == {f"{MACHINES[0]}/member{end}.pem" for end in ("", "-key")}


def test_a_renewal_prints_the_same_loop_as_any_other_change(folder):
    init(folder, *MACHINES)
    usual = init(folder).partition("Copy each")[2]
    notes, _, loop = init(folder, "--renew").partition("Copy each")
    assert "install $ip --restart || exit" in loop
    assert loop == usual
    assert "certificates.md#if-they-have-already-expired" in notes


def test_a_renewal_replaces_all_certificates_and_no_key(folder):
    with time_machine.travel(datetime.now(UTC) - timedelta(days=350)):
        init(folder, *MACHINES, "--client-cert-auth", "--client", "app", "--days=365")
    assert "expire within three weeks: prod/app.pem, prod/root.pem, prod/10" in init(folder)
    before = files_in(folder)
    output = init(folder, "--renew")
    assert "Give the client app these files" in output
    assert "The new certificates last until" in output
    assert sourced(folder / "root.sh")["ETCDCTL_CERT"] == str(folder.resolve() / "root.pem")
    own = {f"{machine}/{name}.pem" for machine in MACHINES for name in ("member", "root")}
    assert changed(before, folder) == {"app.pem", "root.pem", *own}
    end = x509.load_pem_x509_certificate((FIRST / "member.pem").read_bytes()).not_valid_after_utc
    assert (end - datetime.now(UTC)).days == 364
    with time_machine.travel(datetime.now(UTC) + timedelta(days=3290)):
        assert "the CA in prod/ca.pem ends on" in try_init(folder, "--renew")[1]


def test_the_ca_is_replaced_as_the_runbook_says(folder):
    with time_machine.travel(datetime.now(UTC) - timedelta(days=3640)):
        init(folder, "db")
    init("next", "127.0.0.1")
    with (folder / "ca.pem").open("a") as both:
        both.write(Path("next/ca.pem").read_text())
    init(folder)
    assert (folder / "db/ca.pem").read_text().count("BEGIN") == 2
    shutil.copy("next/ca-key.pem", folder)
    init(folder, "--renew")
    assert handshake(folder / "db/ca.pem", folder / "db/member", "db") == "member"
    shutil.copy("next/ca.pem", folder)
    init(folder)
    assert handshake(folder / "db/ca.pem", folder / "db/member", "db") == "member"


@pytest.mark.slow
def test_a_run_that_is_interrupted_at_any_file_is_completed_by_the_next(folder, monkeypatch):
    words = ("db", "--client-cert-auth")
    replace = Path.replace
    init("whole", *words)
    for step in itertools.count():
        left = iter(range(step))

        def interrupt(path, target, left=left):
            if next(left, None) is None:
                raise KeyboardInterrupt
            replace(path, target)

        with monkeypatch.context() as patch:
            patch.setattr(Path, "replace", interrupt)
            try:
                init(folder, *words)
                break
            except KeyboardInterrupt:
                before = files_in(folder)
        init(folder, *words)
        assert files_in(folder).keys() == files_in(Path("whole")).keys()
        assert not changed(before, folder) & before.keys() & {*SECRETS, "ca.pem"}
        assert handshake(folder / "ca.pem", folder / "db/member", "db", folder / "root") == "root"
        shutil.rmtree(folder)
    assert step > 20


def test_a_folder_with_secrets_but_no_plan_is_left_alone(folder):
    init(folder, *MACHINES)
    (folder / "cluster.json").unlink()
    before = files_in(folder)
    code, output = try_init(folder, "10.0.1.13")
    assert (code, "is not a folder of etcdpy init" in output) == (1, True)
    assert files_in(folder) == before


def test_a_stored_plan_without_a_root_password_gets_a_machine_and_a_renewal(folder):
    folder.mkdir()
    (folder / "cluster.json").write_text('{"has_root_password": false}')
    init(folder, *MACHINES, "--client-cert-auth", "--client=shop")
    before = files_in(folder)
    assert "This folder was made by hand" in init(folder, "10.0.1.13")
    values = sourced(folder / "10.0.1.13/etcdpy.env")
    assert values["ETCD_JOIN"].count("https://") == 4
    assert (values["ETCD_CLIENT_CERT_AUTH"], values["ETCD_ENABLE_V2"]) == ("true", "false")
    assert "ETCD_ROOT_PASSWORD_FILE" not in values
    again = init(folder, "--renew")
    assert "does not serve v2" in again
    assert "no continuous backup" in again
    assert not [name for name in changed(before, folder) & before.keys() if "key" in name]
    member = folder / MACHINES[0] / "member"
    assert handshake(folder / "ca.pem", member, MACHINES[0], folder / "shop") == "shop"


def test_a_renewal_keeps_the_names_that_an_operator_has_added(folder):
    init(folder, "db")
    authority = Authority(folder, is_renewal=True)
    authority.certify(folder / "db/member.pem", "member", ["db", "etcd.example", "10.0.0.9"])
    authority.certify(folder / "proxy.pem", "proxy", ["proxy.example"])
    init(folder, "--renew")
    for host in ("db", "etcd.example", "10.0.0.9"):
        assert handshake(folder / "ca.pem", folder / "db/member", host) == "member"
    assert handshake(folder / "ca.pem", folder / "proxy", "proxy.example") == "proxy"


def end_of(path):
    return x509.load_pem_x509_certificate(path.read_bytes()).not_valid_after_utc


def test_certificates_last_as_long_as_the_ca_unless_days_are_given(folder):
    init(folder, *MACHINES, "--client", "app")
    ends = {end_of(path) for path in (folder / "ca.pem", folder / "app.pem", FIRST / "member.pem")}
    assert len(ends) == 1
    assert "add --renew" in init(folder, "--days=824")
    init(folder, "--renew")
    certificate = x509.load_pem_x509_certificate((FIRST / "member.pem").read_bytes())
    lifetime = certificate.not_valid_after_utc - certificate.not_valid_before_utc
    assert timedelta(days=824) < lifetime <= timedelta(days=825)  # Apple's limit
    init(folder, "--renew", "--days=0")
    assert {end_of(FIRST / "member.pem")} == ends
    assert {try_init(folder, f"--days={text}")[0] for text in ("-1", "1y", "9" * 12)} == {2}


def test_further_names_reach_existing_and_later_certificates(folder):
    init(folder, "db1")
    assert "Updated the folders of db1" in init(folder, "--name", "Etcd.example,10.0.0.9")
    assert "Updated the folders of db1, db2" in init(folder, "db2")
    for machine, host in itertools.product(("db1", "db2"), ("etcd.example", "10.0.0.9")):
        assert handshake(folder / "ca.pem", folder / machine / "member", host) == "member"
    assert "No machine's folder in prod has changed" in init(folder)


def test_every_replaced_root_password_is_kept(folder):
    init(folder, *MACHINES)
    first = (folder / "root-password").read_text()
    for password in ("second\n", "third\n"):
        (folder / "root-password").write_text(password)
        assert "gets the new one when a member restarts" in init(folder)
    kept = [path.read_text() for path in sorted((folder / ".previous").iterdir())]
    assert kept == [first, "second\n"]
    assert (folder / ".previous").stat().st_mode % 512 == 0o700


@pytest.mark.skipif(not shutil.which("curl"), reason="needs curl")
@pytest.mark.parametrize("scheme", ["", "http://"])
def test_the_login_file_of_curl_sends_no_password_without_tls(folder, scheme):
    init(folder, "127.0.0.1")
    with socket.create_server(("127.0.0.1", 0)) as server:
        url = f"{scheme}127.0.0.1:{server.getsockname()[1]}"
        with subprocess.Popen(["curl", "-sK", folder / "root.curl", url]) as curl:
            while curl.poll() is None:
                if select.select([server], [], [], 0.01)[0]:
                    with server.accept()[0] as connection:
                        assert connection.recv(1) == b"\x16"  # a TLS handshake
    assert curl.returncode == (1 if scheme else 35)


def test_removing_an_unknown_machine_gets_a_warning(folder):
    init(folder, *MACHINES)
    assert "Warning: 10.0.1.21 is not one of" in init(folder, "--remove", "10.0.1.21")
    assert "Warning" not in init(folder, "--remove", MACHINES[2])


@pytest.mark.parametrize(("prefix", "host"), [("10.0.1.", "10.0.1.{}"), ("fd00::", "[fd00::{}]")])
def test_the_printed_loop_has_all_machines_and_stops_at_a_failure(prefix, host):
    init("my prod", *(f"{prefix}{last}" for last in "123"))
    shutil.rmtree(f"my prod/{prefix}3")
    loop = init("my prod").partition(":\n")[2]
    mocks = f'scp() {{ echo "$2|$3"; }}; ssh() {{ echo "$*"; [ "$4" != {prefix}2 ]; }}\n'
    output = subprocess.check_output(["sh", "-c", f"{mocks}{loop}echo $?"], text=True)
    steps = (
        f"my prod/{prefix}{last}|root@{host.format(last)}:\n"
        f"root@{prefix}{last} /opt/etcdpy/bin/etcdpy install {prefix}{last} --restart\n"
        for last in "12"
    )
    assert output == "".join(steps) + "1\n"


def test_the_folder_of_a_removed_machine_is_set_aside_each_time(folder):
    for number in (1, 2):
        init(folder, *MACHINES)
        before = files_in(FIRST)
        kept = folder / f".previous/{MACHINES[0]}.{number}"
        assert f"Moved {FIRST} to {kept}" in init(folder, "--remove", MACHINES[0])
        assert (FIRST.exists(), files_in(kept)) == (False, before)
    kept.rename(FIRST)  # as an interrupted run leaves it
    init(folder, "--remove", f"{MACHINES[0]},token")
    assert (FIRST.exists(), (folder / "token").exists()) == (False, True)


def test_a_folder_of_a_newer_release_is_left_alone(folder):
    init(folder, "db1")
    record = folder / ".generated/version"
    assert record.read_text() == f"{__version__}\n"
    newer = f"{__version__.partition('.')[0]}.100.0"
    record.write_text(f"{newer}\n")
    before = files_in(folder)
    code, output = try_init(folder, "db2")
    assert (code, f"etcdpy {newer} has written" in output, files_in(folder)) == (1, True, before)
    record.write_text("0.7.9\n")
    init(folder, "db2")
