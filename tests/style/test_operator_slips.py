"""The manual's commands fail loudly without root, and are harmless when repeated.

The programs that would change a machine are stubs that succeed, as they would after `sudo`.
"""

import os
import re
import subprocess

import pytest

from tests.harness.deadlines import DEADLINE_S
from tests.style.blocks import all_blocks, get_block
from tests.style.files import ROOT, name_of, prose_files

#: Without its capabilities, root obeys the modes of files too.
UNPRIVILEGED = ["setpriv", "--bounding-set=-all", "--inh-caps=-all"] * (os.getuid() == 0)
STUBS = """
for name in systemctl etcdpy etcdctl install scp ssh curl make docker; do
    eval "$name() { echo $name \\"\\$@\\" >>$PWD/calls; }"
done
sudo() { chmod 700 var/lib/etcdpy; "$@"; set -- $?; chmod 0 var/lib/etcdpy; return $1; }
"""
BLOCKS = all_blocks()


def each_block(pattern):
    found = [pytest.param(text, id=page) for page, text in BLOCKS if re.search(pattern, text)]
    assert found
    return pytest.mark.parametrize("block", found)


@pytest.fixture
def state(tmp_path):
    path = tmp_path / "var/lib/etcdpy"
    (path / "data/member").mkdir(parents=True)
    yield path
    path.chmod(0o700)


@pytest.fixture
def paste(tmp_path):
    """Run commands as a login shell does, without `set -e`. Return the result and the calls."""

    def run(text):
        text = re.sub(r"(?<=[ >])/(?=var/|etc/)", f"{tmp_path}/", text)
        (tmp_path / "calls").write_text("")
        done = subprocess.run(
            [*UNPRIVILEGED, "bash", "-c", STUBS + text.replace("/opt/etcdpy/bin/", "")],
            cwd=tmp_path,
            env={"PATH": os.defpath},
            capture_output=True,
            text=True,
            timeout=DEADLINE_S,
            check=False,
        )
        return done, (tmp_path / "calls").read_text()

    return run


@each_block(r"(?s)systemctl.*mv .*data\.\$")
def test_data_that_the_user_cannot_see_is_not_taken_for_absent(paste, state, block):
    state.chmod(0)
    done, _ = paste(f'ssh() {{ export -f systemctl; bash -c "$2"; }}\n{block}')
    assert done.returncode != 0
    assert str(state) in done.stderr


@each_block(r"(?s)systemctl stop.*mv .*data\.\$")
def test_data_is_moved_aside_once_with_sudo_before_each_line(paste, state, block):
    state.chmod(0)
    for _ in range(2):
        assert paste(re.sub(r"(?m)^(?=.)", "sudo ", block))[0].returncode == 0
    state.chmod(0o700)
    (kept,) = state.iterdir()
    assert kept.match("data.*")
    assert os.listdir(kept) == ["member"]


@each_block(r"(?s)systemctl stop.*mv .*data\.\$")
def test_data_stays_if_its_member_was_not_stopped(paste, state, block):
    assert paste(f"systemctl() {{ false; }}\n{block}")[0].returncode != 0
    assert os.listdir(state) == ["data"]


@each_block(r"(?s)systemctl stop.*mv .*data\.\$")
def test_a_new_machine_has_no_data_to_move(paste, block):
    assert paste(block)[0].returncode == 0


@each_block(r"(?s)\A(?!ssh|.*useradd)(?=.*(\(set -a|systemctl restart)).*/etc/etcdpy\.env")
def test_nothing_runs_after_the_settings_were_denied(paste, tmp_path, block):
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/etcdpy.env").touch(0)
    done, calls = paste(block)
    assert done.returncode != 0
    assert "Permission denied" in done.stderr
    assert not re.search("(?m)^(etcdpy|systemctl)", calls)


@each_block(r"scp .*\$ip:")
def test_a_loop_stops_at_a_failure_and_keeps_the_shell(paste, block):
    loop = block[: re.search("done.*\n", block).end()]
    done, calls = paste(f'ssh() {{ false; }}\n{loop}echo "status $?"')
    assert (done.stdout, calls.count("scp")) == ("status 1\n", 1)


def test_a_second_copy_is_not_nested_in_the_first(paste, state, tmp_path):
    (tmp_path / "var/backups").mkdir()
    block = get_block("docs/guides/back-up.md", "cp -a").text
    paste(f"date() {{ echo 1; }}\n{block}date() {{ echo 2; }}\n{block}")
    assert [*map(os.listdir, tmp_path.glob("var/backups/*"))] == [os.listdir(state / "data")] * 2


@pytest.mark.parametrize(
    ("page", "fragment", "program", "file"),
    [
        ("reference/import", "etcdctl export", "etcdctl", "keys.yml"),
        ("runbooks/lost-folder", "prod/fetched", "ssh", "prod/token"),
    ],
)
def test_a_failed_repetition_keeps_what_was_saved(
    paste, tmp_path, *, page, fragment, program, file
):
    block = get_block(f"docs/{page}.md", fragment).text
    paste(f"mkdir -p prod/10.0.1.1{{0,1,2}}; {program}() {{ echo saved; }}\n{block}")
    done, calls = paste(f"{program}() {{ false; }}\n{block}")
    assert (tmp_path / file).read_text() == "saved\n"
    assert done.returncode != 0
    assert "disable" not in calls


@pytest.fixture
def new_backup(tmp_path):
    """The stolen-folder runbook's commands for a new backup, with SSH's input saved in files."""
    (tmp_path / "prod").mkdir()
    (tmp_path / "prod/backup.key").write_text("stolen\n")
    ssh = 'ssh() { echo ssh "$@" >>calls; case $2 in *backup.key*) cat >$1.key;; esac; }\n'
    return ssh + get_block("docs/runbooks/lost-folder.md", "old-backup.key").text


def test_a_repeated_change_of_the_backup_key_keeps_both_keys(paste, new_backup, tmp_path):
    paste(new_backup)
    new_key = (tmp_path / "prod/backup.key").read_text()
    assert re.fullmatch(r"[0-9a-f]{64}\n", new_key)
    paste(new_backup)
    assert (tmp_path / "prod/old-backup.key").read_text() == "stolen\n"
    assert (tmp_path / "prod/backup.key").read_text() == new_key
    assert [path.read_text() for path in tmp_path.glob("root@*.key")] == [new_key] * 3


def test_the_backup_gets_no_new_url_while_a_machine_has_the_stolen_key(paste, new_backup):
    """That member would encrypt the new backup with the thief's key."""
    assert "--backup-url" in paste(new_backup)[1]
    done, calls = paste(new_backup.replace("{ echo", "{ [ $1 != root@10.0.1.12 ] || return; echo"))
    assert done.returncode != 0
    assert "--backup-url" not in calls


@pytest.mark.parametrize(
    "page", ["guides/back-up", "start/production-cluster", "runbooks/backup-target"]
)
def test_the_checks_of_the_backup_say_what_to_do_if_root_cannot_read_it(page):
    sections = (ROOT / f"docs/{page}.md").read_text().split("\n## ")
    (check,) = [text for text in sections if text.startswith("Check") and "etcdpy verify" in text]
    assert "#if-root-cannot-read-or-write-the-share)" in check
    guide = (ROOT / "docs/guides/back-up.md").read_text()
    advice = guide.partition("### If root cannot read or write the share")[2].partition("\n#")[0]
    assert "runuser -u etcdpy --" in advice


def test_packages_are_installed_with_a_command_that_can_be_repeated():
    pages = [one for one in prose_files() if "internals" not in one.parts]
    assert [name_of(one) for one in pages if "dpkg -i" in one.read_text()] == []


@pytest.mark.parametrize(("is_mounted", "output"), [("true", "changed\n"), ("false", "")])
def test_only_a_mounted_share_gets_another_owner(paste, is_mounted, output):
    (line,) = re.findall(
        r"`([^`\n]*chown -R.*?)`", (ROOT / "docs/runbooks/backup-target.md").read_text()
    )
    done, _ = paste(f"findmnt() {{ {is_mounted}; }}; chown() {{ echo changed; }}\n{line}")
    assert done.stdout == output
