"""The commands that `etcdpy init` prints for a trial give a secure cluster.

The ports are fixed, so each test has a network namespace of its own.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import etcdpy
from etcdpy.cli.init import templates
from etcdpy.cli.init.service import PROFILE
from etcdpy.server.settings.definitions import flag_to_env
from etcdpy.server.settings.typos import FORMER_NAMES
from tests.cli.init.commands import ISOLATED, init
from tests.harness.patient_etcdctl import PATIENT_VARIABLES
from tests.harness.releases import PREVIOUS, unpack_release
from tests.style.blocks import get_block
from tests.style.console_blocks import examples
from tests.style.files import ROOT

LOOPBACK = ("127.0.0.1", "127.0.0.2", "127.0.0.3")
_PRELUDE = """
ip link set lo up
voters() { until etcdctl cluster status 2>&1 | grep -q 'size 3, 3 voting'; do sleep 1; done; }
"""


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    if not all(map(shutil.which, ("curl", "ip", "unshare"))) or subprocess.call(
        [*ISOLATED, "true"]
    ):
        pytest.skip("needs curl, ip and user namespaces")


def shell(script):
    environment = {
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "PYTHONPATH": str(Path(etcdpy.__file__).parents[1]),
        **PATIENT_VARIABLES,
    }
    command = [*ISOLATED, "--mount-proc", "bash", "-ec", _PRELUDE + script]
    with open("log", "w") as log:
        done = subprocess.run(command, env=environment, stdout=-1, stderr=log, check=False)
    assert done.returncode == 0, Path("log").read_text()[-5000:]
    assert "Traceback" not in Path("log").read_text()
    return done.stdout.decode()


def printed_commands(output):
    return "".join(line for line in output.splitlines(keepends=True) if line.startswith("  "))


@pytest.mark.heavy
def test_the_printed_commands_give_a_cluster_that_repairs_itself():
    commands = printed_commands(init("my trial", *LOOPBACK, "--backup-url=backup", "--client=app"))
    output = shell(f"""{commands}
        voters; etcdctl put kept v3; cd 'my trial'; at=https://127.0.0.3
        curl -s --cacert ca.pem $at:2379/v2/keys/greeting -XDELETE
        (unset ETCDCTL_USER; etcdctl get kept 2>&1 || true)
        curl -s --cacert ca.pem --cert app.pem --key app-key.pem $at:2380/members || echo no peer
        curl -fs --cacert ca.pem $at:2379/ui/ -o /dev/null
        kill -9 $!; wait $! || true; rm -r 127.0.0.3/data; etcdpy run 127.0.0.3 &
        curl -K root.curl -fs --retry 200 --retry-delay 1 --retry-all-errors $at:2379/readyz
        curl -K root.curl -s $at:2379/v2/raw/greeting; echo
        until etcdpy verify ../backup --backup-key-file backup.key; do sleep 1; done
    """)
    for text in ('"errorCode":110', "user name is empty", "no peer", "ok\nhello\n", "intact"):
        assert text in output
    assert '"user":"root"' in Path("my trial/127.0.0.1/audit.log").read_text()


@pytest.mark.slow
def test_the_trial_of_the_manual():
    trial = get_block("docs/start/production-cluster.md", "init trial").text
    assert '"value":"hello"' in shell(trial)


@pytest.mark.slow
def test_the_user_of_the_manual_can_run_the_election_and_the_lock_of_the_curl_guide():
    page = "docs/start/production-cluster.md"
    add_user = get_block(page, "user add").text
    election = list(examples(ROOT / "docs/guides/election.md"))
    assert election
    requests = "".join(step.command for step in election).replace("http://", "https://")
    Path("app.curl").write_text('user = "app:secret"\ncacert = "trial/ca.pem"\n')
    shell(f"""
        {get_block(page, "init trial").text}
        (. trial/root.sh; voters)
        {add_user.replace("prod/", "trial/").replace("10.0.1.10", "127.0.0.1")}
        export MEMBERS=https://127.0.0.1:2379 CURL_CONFIG=app.curl
        curl() {{ command curl -K app.curl "$@" -m 600; }}
        exec >printed
        {requests.replace("ttl=30", "ttl=3600")}
        for key in /elections/scheduler /locks/report; do
            {ROOT}/examples/curl/lock.sh $key echo "holds $key"
        done
    """)
    expected = "".join(step.output for step in election)
    expected += "holds /elections/scheduler\nholds /locks/report\n"
    index = re.compile(r'"index":\d+')
    assert index.sub("", Path("printed").read_text()) == index.sub("", expected)


def check_previous_release(script):
    """Run `script` with the last release, and return what the upgrade guide's `check`s print."""
    block = get_block("docs/guides/upgrade.md", "TO DO").text
    block = block.replace(" 10.0.1.11 10.0.1.12", "").replace("10.0.1.10", "127.0.0.1")
    block = block.replace("--check", "--check --accept=disk")  # the disk here may be nearly full
    output = shell(f"""
        export PYTHONPATH={unpack_release(PREVIOUS)}
        etcdpy init prod 127.0.0.1 >&2
        sed "s|/etc/etcdpy|$PWD/prod/127.0.0.1|g" prod/127.0.0.1/etcdpy.sh >profile.sh
        ssh() {{ cat >/dev/null; bash -c "${{2/\\/etc\\/profile.d\\/etcdpy.sh/./profile.sh}}"; }}
        systemctl() {{ echo "$MAIN_PID"; }}
        export -f ssh systemctl  # like the real ssh, this one takes whatever input follows
        check() {{ bash -e <<<{shlex.quote(block)}; }}
        {script}
    """)
    return output.split("checked\n")[:-1]


def test_the_upgrade_guides_first_block_names_what_the_previous_release_needs():
    healthy, needy = check_previous_release("""
        etcdpy run prod/127.0.0.1 &
        export MAIN_PID=$!
        curl -K prod/root.curl -fs --retry 200 --retry-delay 1 --retry-all-errors \\
            https://127.0.0.1:2379/readyz
        check
        echo outdated >prod/127.0.0.1/root-password
        check
    """)
    assert "needs no attention" in healthy
    assert "TO DO" not in healthy
    assert "TO DO: update root's password file on 127.0.0.1\n" in needy


@pytest.mark.slow
def test_the_upgrade_guides_first_block_names_each_source_of_ignored_settings():
    """The previous release starts with these. Only the names are printed, and no value."""
    Path("etcd.yml").write_text("name: a\n---\nroot-password-file: secret\n")
    variables = [flag_to_env(name) for name in (*FORMER_NAMES, "config-file")]
    running, stopped = check_previous_release(f"""
        etcdctl() {{ :; }}; export -f etcdctl
        {" ".join(f"{name}=etcd.yml" for name in variables)} ETCD_BACKUP_URL=secret \\
            etcdpy --config=etcd.yml --config-file etcd.yml &
        export MAIN_PID=$!
        curl -fs --retry 200 --retry-delay 1 --retry-all-errors http://127.0.0.1:2379/readyz
        check
        MAIN_PID=0 check
    """)
    named = re.findall(r"TO DO: review (.*) on 127\.0\.0\.1", running)
    assert sorted(named) == sorted([*variables, "--config", "--config-file"])
    assert "TO DO: review the settings on 127.0.0.1" in stopped


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "is_named"),
    [
        ("etcdpy --auto-repair", True),
        ("ETCD_JOIN=http://localhost:2380 ETCD_CLUSTER_SIZE=1 ETCD_JOIN_TOKEN_FILE= etcdpy", True),
        ("etcdpy --auto-repair --join-token-file prod/token", False),
        ("etcd --auto-repair --name a", True),  # its title has all flags in one word
    ],
    ids=["flag", "variable", "token", "etcd"],
)
def test_the_upgrade_guides_first_block_names_a_member_without_a_join_token(command, is_named):
    (output,) = check_previous_release(f"""
        etcdctl() {{ :; }}; export -f etcdctl
        {command} &
        export MAIN_PID=$!
        curl -fs --retry 200 --retry-delay 1 --retry-all-errors http://127.0.0.1:2379/readyz
        check
    """)
    assert ("TO DO: add a join token on 127.0.0.1" in output) == is_named


@pytest.mark.slow
def test_the_upgrade_guides_first_block_names_what_a_single_member_lists():
    """The block reads only the process's flags and variables, so a shell stands in for it."""
    single, several = check_previous_release("""
        etcdctl() { echo "$MEMBERS"; }; export -f etcdctl
        own=http://a:2380
        coproc ETCD_JOIN=$own,http://b:2380 sh -c 'echo; read line' \\
            --initial-cluster a=$own,c=http://c:2380 --listen-peer-urls http://0.0.0.0:2380
        export MAIN_PID=$!
        read -u ${COPROC[0]}
        export MEMBERS="1, started, a, $own, http://a:2379, false"
        check
        MEMBERS+=$'\\n2, started, d, http://d:2380, http://d:2379, false'
        check
    """)
    named = re.findall(r"TO DO: check (.*) on 127\.0\.0\.1", single)
    assert sorted(named) == ["http://b:2380", "http://c:2380"]
    assert "TO DO: check" not in several


@pytest.mark.heavy
def test_the_line_for_cron_prints_only_problems(tmp_path):
    init("prod", *LOOPBACK, "--mail-to=root", "--accept=disk")  # the disk here may be nearly full
    table = Path("prod", LOOPBACK[0], "etcdpy.cron").read_text()
    (line,) = re.findall(r"(?m)^\S+ \* \* \* \* root (.*)\n", table)
    assert "%" not in line  # cron would end the command there
    Path("job").write_text(line.replace(str(PROFILE), "./profile"))
    profile = Path("prod", LOOPBACK[0], PROFILE.name).read_text()
    profile = profile.replace(templates.COMMAND_LINKS, str(Path(sys.executable).parent))
    Path("profile").write_text(profile.replace(templates.SECRETS, f"{tmp_path}/prod/{LOOPBACK[0]}"))
    variables = PATIENT_VARIABLES | {"PATH": "/usr/bin:/bin"}
    output = shell(f"""
        job() {{ env -i {" ".join(map("=".join, variables.items()))} sh job 2>&1; }}
        for last in 3 2 1; do etcdpy run prod/127.0.0.$last & done
        (. prod/root.sh; voters)
        while job | grep . >&2; do sleep 1; done
        kill $!; wait $! || true
        until job | grep '^WARNING.*{LOOPBACK[0]} is down'; do sleep 1; done
    """)
    assert "[member]" in output


@pytest.mark.heavy
@pytest.mark.parametrize("order", ["1 3 2", "2 1 3"])
def test_the_keys_of_a_single_member_come_along_in_any_order_of_starts(order):
    init("trial", *LOOPBACK, "--client-cert-auth")
    output = shell(f"""
        etcdpy &
        curl -fs --retry 60 --retry-delay 1 --retry-all-errors localhost:2379/v2/raw/a -XPUT -d v2
        etcdctl put a v3; kill $!; wait $! || true
        cp -r default.etcd trial/127.0.0.2/data
        for last in {order}; do etcdpy run trial/127.0.0.$last & sleep 2; done
        . trial/root.sh; voters
        for last in 1 2 3; do curl -sK trial/root.curl https://127.0.0.$last:2379/v2/raw/a; done
        etcdctl get a --print-value-only; etcdctl member list
        curl -s --cacert trial/ca.pem https://127.0.0.1:2379/health || echo no certificate
    """)
    assert "v2v2v2v3\n" in output
    assert "127.0.0.2, https://127.0.0.2:2380, https://127.0.0.2:2379" in output
    assert "no certificate" in output
