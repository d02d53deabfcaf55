"""The tarball, the .deb and the .rpm of `make package` need nothing from the build machine.

The test runs the tarball from a read-only folder in a Debian that has little more than a shell, and
installs and removes the .deb and the .rpm there. It also runs `package.sh`. It needs root.
"""

import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from etcdpy import __version__
from tests.cli.etcdctl.inheritance import STARTERS, compare_with_a_shell
from tests.deploy.releasing import BUILD_DEADLINE_S, commit
from tests.harness.deadlines import LONG_DEADLINE_S
from tests.harness.process import ROOT, Kind, Member, tied_to_parent
from tests.harness.secure import Files, SecureMember

pytestmark = [pytest.mark.soak, pytest.mark.timeout(3 * BUILD_DEADLINE_S)]

COMMANDS = ("etcd", "etcdpy", "etcdctl", "etcdutl")
#: Runs a script as nobody, with a private loopback. Only /tmp is writable.
_ENTER = """
ip link set lo up
cd "$1"
mount --bind -o ro "$2" opt
mount -t proc proc proc
mount -t tmpfs tmp tmp
exec env -i PATH=/usr/sbin:/usr/bin chroot --userspec=65534:65534 . sh -ec "cd /tmp; $3"
"""


def run(*words: str | Path, fails: bool = False, **options) -> str:
    done = subprocess.run(
        tied_to_parent(list(map(str, words))),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
        **{"timeout": BUILD_DEADLINE_S, **options},
    )
    assert bool(done.returncode) == fails, done.stdout[-20_000:]
    return done.stdout


@pytest.fixture(scope="module")
def tree(dist: Path) -> Iterator[Path]:
    """The unpacked tarball by its short name, in a folder that has a space and is open to all."""
    (tarball,) = dist.glob(f"etcdpy-{__version__}-*-linux-amd64.tar.gz")
    with tempfile.TemporaryDirectory(prefix="etcdpy package ") as folder:
        Path(folder).chmod(0o755)
        run("tar", "-C", folder, "-xf", tarball)
        yield Path(folder, tarball.name.removesuffix("-linux-amd64.tar.gz"))


@pytest.fixture
def debian(tmp_path: Path) -> Path:
    """A root file system with only five of Debian's packages."""
    if os.geteuid() != 0 or not shutil.which("apt-get"):
        pytest.skip("needs root on Debian")
    script = """
        umask 022
        apt-get -o APT::Sandbox::User=root download libc6 libgcc-s1 libstdc++6 dash coreutils
        mkdir root; cd root
        mkdir -p usr/bin usr/lib usr/lib64 dev opt proc tmp var/lib/dpkg; ln -s usr/* .
        mknod -m 666 dev/null c 1 3
        for deb in ../*.deb; do dpkg-deb --fsys-tarfile $deb | tar -x --keep-directory-symlink; done
        echo '127.0.0.1 localhost' >etc/hosts
    """
    run("sh", "-ec", script, cwd=tmp_path)
    return tmp_path / "root"


def run_inside(debian: Path, opt: Path, script: str) -> str:
    unshare = ("unshare", "--mount", "--net", "--pid", "--fork", "--kill-child")
    return run(*unshare, "sh", "-ec", _ENTER, "sh", debian, opt, script, timeout=LONG_DEADLINE_S)


def test_three_members_run_from_a_read_only_folder_without_python(tree: Path, debian: Path) -> None:
    script = f"""
        PATH=/opt/{tree.name}/bin:$PATH
        etcdpy init trial 127.0.0.1 127.0.0.2 127.0.0.3
        for n in 1 2 3; do etcdpy run trial/127.0.0.$n & done
        . trial/root.sh
        until etcdctl endpoint health && etcdctl put greeting hello; do sleep 1; done
        for n in 1 2 3; do
            export ETCDCTL_ENDPOINTS=https://127.0.0.$n:2379
            until value=$(etcdctl get greeting --print-value-only); do sleep 1; done
            echo "read $value"
        done
        until etcdctl snapshot save saved.db; do sleep 1; done
        etcdutl snapshot status saved.db
    """
    output = run_inside(debian, tree.parent, script)
    assert output.count("read hello\n") == 3
    assert "Traceback" not in output


def test_etcd_runs_from_the_top_of_the_folder_as_in_etcds_guides(tree: Path, debian: Path) -> None:
    script = f"""
        echo 'name: from-file' >etcd.yml
        /opt/{tree.name}/etcd --config-file=etcd.yml &
        until /opt/{tree.name}/etcdctl member list; do kill -0 $!; sleep 1; done
        echo "process $(cat /proc/$!/comm)"
    """
    output = run_inside(debian, tree.parent, script)
    assert ", started, from-file, " in output
    assert "process etcd\n" in output


@pytest.mark.parametrize("folder", [".", "bin"])
@pytest.mark.parametrize("name", COMMANDS)
def test_a_link_works_and_a_copy_says_to_make_one(
    tree: Path, tmp_path: Path, folder: str, name: str
) -> None:
    command = tmp_path / name
    argument = "version" if name.endswith("tl") else "--version"
    shutil.copy(tree / folder / name, command, follow_symlinks=False)
    advice = run(command, argument, fails=True)
    assert f"tar -C /opt -xf {tree.name}-linux-amd64.tar.gz" in advice
    assert f"ln -sf FOLDER/bin/{name} '{command}'" in advice
    command.unlink()
    command.symlink_to(tree / folder / name)
    # The variables of another Python have no effect.
    assert "version: " in run(command, argument, env={"PYTHONHOME": str(tmp_path)}).lower()


def test_the_folder_has_the_archives_name_and_can_be_stripped(dist, tree, tmp_path):
    folder = f"{tree.name}-linux-amd64"
    assert tree.with_name(folder).samefile(tree)
    run("tar", "-C", tmp_path, "--strip-components=1", "-xf", dist / f"{folder}.tar.gz")
    assert sorted(os.listdir(tmp_path)) == sorted(os.listdir(tree))
    run(tmp_path / "etcdctl", "version")


@pytest.mark.parametrize("place", ["{}", "{}-linux-amd64", "etcdpy"])
def test_a_copy_runs_only_its_own_build_in_opt(tree, tmp_path, place):
    build = f"/opt/{place.format(tree.name)}"
    script = f"""
        mount -t tmpfs none /opt; mkdir {build} bin; mount --bind "$0" {build}
        cp {build}/etcdctl bin; PATH=$PWD/bin:$PATH
        etcdctl version
        echo 'Package: {tree.name} (commit 00000000)' >other
        mount --bind other {build}/python/etcdpy-package.txt
        ! etcdctl version
    """
    output = run("unshare", "--mount", "sh", "-ec", script, tree, cwd=tmp_path)
    assert "needs the rest of its folder" in output


@pytest.mark.parametrize("variable", ["LANG=C", "LC_ALL=xx_XX.UTF-8"])
@pytest.mark.parametrize("starter", STARTERS)
def test_a_command_inherits_what_etcdctl_did(tree, tmp_path, starter, variable):
    with Member(Kind.ETCDPY, tmp_path) as member:
        url = member.start().client_url
        run(tree / "etcdctl", "--endpoints", url, "put", "/k", "v")
        for key in ("first", "k"):
            member.request("PUT", f"/v2/keys/{key}", {"value": "v"})
        compare_with_a_shell([tree / "etcdctl"], url, starter, tmp_path, variable)


def test_a_missing_locale_causes_no_warning(tree):
    command = (tree / "etcdctl", "version")
    assert run(*command, env={"LC_ALL": "xx_XX.UTF-8"}) == run(*command, env={})


@pytest.mark.parametrize(
    "policy",
    [
        "alg_section = a\n[a]\nrh-allow-sha1-signatures = yes",
        "ssl_conf = a\n[a]\nsystem_default = b\n[b]\nGroups = unknown",
        "providers = a\n[a]\nbase = b\n[b]\nactivate = 1",
    ],
    ids=["fedora", "group", "provider"],
)
def test_an_error_from_openssl_conf_names_the_variable(tree, tmp_path, policy):
    path = tmp_path / "openssl.cnf"
    path.write_text(f"openssl_conf = init\nconfig_diagnostics = 1\n[init]\n{policy}\n")
    command = (tree / "etcdctl", "--endpoints=https://127.0.0.1:0", "ls")
    output = run(*command, env={"OPENSSL_CONF": str(path), "ETCDCTL_API": "2"}, fails=True)
    assert f"OPENSSL_CONF={path}" in output


def test_a_member_that_openssl_conf_stops_names_the_variable(tree, tmp_path):
    path = tmp_path / "openssl.cnf"
    path.write_text("openssl_conf = a\n[a]\nproviders = b\n[b]\nbase = c\n[c]\nactivate = 1\n")
    flags = [f"--{kind}-client-urls=https://127.0.0.1:0" for kind in ("listen", "advertise")]
    command = (tree / "etcd", "--auto-tls", "--listen-peer-urls=http://127.0.0.1:0", *flags)
    output = run(*command, env={"OPENSSL_CONF": str(path)}, cwd=tmp_path, fails=True)
    assert f"OPENSSL_CONF={path}" in output
    assert "Traceback" not in output


def test_a_command_under_a_lock_gets_variables_of_any_name(tree: Path, tmp_path: Path) -> None:
    script = """
        job() { printenv a.b; }; export -f job
        env a.b=kept "$0" --endpoints "$1" lock name -- bash -c job
    """
    with Member(Kind.ETCDPY, tmp_path) as member:
        member.sources = tree
        assert run("bash", "-c", script, tree / "etcdctl", member.start().client_url) == "kept\n"


def test_a_command_under_a_lock_gets_exported_shell_options(tree: Path, tmp_path: Path) -> None:
    script = """
        set -e; shopt -s nullglob; export SHELLOPTS BASHOPTS
        "$0" --endpoints "$1" lock name -- bash -c '[[ -o errexit ]] && shopt -q nullglob'
        LC_ALL=C.UTF-8 env -u SHELLOPTS latin1=$'caf\\xe9' SHELLOPTS=errexit \
            "$0" --endpoints "$1" lock name -- bash -c '[[ -o errexit && $LC_ALL = C.UTF-8 ]]'
    """
    with Member(Kind.ETCDPY, tmp_path) as member:
        member.sources = tree
        run("bash", "-c", script, tree / "etcdctl", member.start().client_url)


@pytest.mark.parametrize("name", ["ca-certificates.crt", "own.pem; openssl rehash ."])
def test_the_hosts_cas_are_trusted(tree: Path, tmp_path: Path, name: str) -> None:
    files = Files.make(tmp_path / "files")
    script = f"""
        unset SSL_CERT_FILE SSL_CERT_DIR
        mount -t tmpfs none /etc/ssl/certs; cd /etc/ssl/certs; cp {files.authority.path} {name}
        "$0" --endpoints "$1" put key value
    """
    flags = files.server.flags("")
    with SecureMember(Kind.ETCDPY, tmp_path, *flags, tls=files.context()) as member:
        url = member.start().client_url
        assert run("unshare", "--mount", "sh", "-ec", script, tree / "etcdctl", url) == "OK\n"


def test_the_version_names_the_bundled_python_and_openssls(tree: Path) -> None:
    lines = dict(line.split(": ") for line in run(tree / "etcdpy", "--version").splitlines())
    assert lines["etcdpy Version"] == f"{__version__} (compiled)"
    assert lines["Package"].startswith(tree.name)
    lock = (tree / "share/locks/conda.txt").read_text()
    assert f"\npython={lines['Bundled Python']}=" in lock
    assert f"\nopenssl={lines['Bundled OpenSSL for TLS']}=" in lock
    (library,) = tree.rglob("cryptography/**/_rust*.so")
    assert f"OpenSSL {lines['Bundled OpenSSL in cryptography']} ".encode() in library.read_bytes()


def test_the_manual_the_scripts_and_the_licences_are_included(tree: Path) -> None:
    assert (tree / "docs/start/install.md").is_file()
    assert os.access(tree / "examples/curl/lock.sh", os.X_OK)
    wheels = {path.stem for path in tree.rglob("site-packages/*.dist-info")}
    licensed = {path.parent.name for path in tree.glob("share/licenses/*/*")}
    assert {"python", "openssl", "libffi", "libmpdec", "libuv", "zstd", *wheels} <= licensed
    assert not list(tree.rglob("libuuid*"))
    assert not list(tree.rglob("d3*.js"))
    for name in ("bcrypt", "cryptography", "pydantic-core"):
        (crates,) = (tree / "share/licenses" / name).rglob("THIRDPARTY.yml")
        assert "package_name: pyo3\n" in crates.read_text()


def test_no_binary_needs_more_than_the_libraries_of_rhel_8(tree: Path) -> None:
    binaries = [*tree.glob("python/bin/python*"), *tree.rglob("*.so"), *tree.rglob("*.so.*")]
    headers = run("objdump", "-p", *binaries, *tree.glob("bin/*"))
    limits = {"GLIBC": (2, 28), "GLIBCXX": (3, 4, 25), "CXXABI": (1, 3, 11), "GCC": (7, 0, 0)}
    for name, limit in limits.items():
        versions = re.findall(rf" {name}_([\d.]+)", headers)
        assert [one for one in versions if tuple(map(int, one.split("."))) > limit] == []
    needed = set(re.findall(r"NEEDED +(\S+)", headers)) - {path.name for path in binaries}
    glibc = {"ld-linux-x86-64", "libc", "libdl", "libm", "libpthread", "librt", "libutil"}
    assert {name.partition(".")[0] for name in needed} <= {*glibc, "libgcc_s", "libstdc++"}
    searched = ":".join(re.findall(r"R(?:UN)?PATH +(\S+)", headers)).split(":")
    assert {path for path in searched if not path.startswith("$ORIGIN")} == set()


@pytest.mark.parametrize("kind", ["deb", "rpm"])
def test_a_package_never_touches_the_build_in_use(
    dist: Path, tree: Path, debian: Path, kind: str
) -> None:
    (file,), link = dist.glob(f"etcdpy-{__version__}-*.{kind}"), debian / "opt/etcdpy"
    # The root file system has no database of its packages.
    if kind == "deb":
        tool = ("dpkg", f"--root={debian}", "--log=/dev/null", "--force-depends,bad-path,unsafe-io")
        install = (*tool, "-i", file)
        remove = (*tool, "-r", tree.name)
    else:
        tool = ("rpm", f"--root={debian}", "--nodeps")
        install = (*tool, "-i", "--replacepkgs", file)
        remove = (*tool, "-e", tree.name)
    run(*install)
    assert "cannot be installed again, because" in run(*install, fails=True)
    assert "cannot be removed, because" in run(*remove, fails=True)
    assert tree.name in run_inside(debian, link.parent, "/opt/etcdpy/bin/etcdpy --version")

    link.unlink()
    (debian / "opt/other").mkdir()
    link.symlink_to("other")
    run(*install)
    run(*remove)
    assert link.readlink() == Path("other")
    assert sorted(os.listdir(link.parent)) == ["etcdpy", "other"]


def test_the_deb_is_installed_upgraded_to_and_rolled_back_on_real_systemd(dist: Path) -> None:
    if os.geteuid() != 0 or not shutil.which("apt-get"):
        pytest.skip("needs root on Debian")
    (deb,) = dist.glob(f"etcdpy-{__version__}-*.deb")
    output = run(ROOT / "tests/deploy/package.sh", ROOT, env={**os.environ, "DEB": str(deb)})
    assert re.search(r"^package: (\d+) of \1 checks hold", output, re.MULTILINE), output


def test_every_locked_version_has_a_hash_and_no_host() -> None:
    pattern = r"#.*|[\w.-]+=[\w.=]+(\[sha256=\w{64}\]| --hash=sha256:\w{64})"
    for name in ("build", "conda", "licences", "runtime"):
        lines = (ROOT / f"tools/package/locks/{name}.txt").read_text().splitlines()
        assert [line for line in lines if not re.fullmatch(pattern, line)] == []


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ("rm bin/micromamba", "micromamba-installation.html"),
        ("echo 'echo Linux aarch64' >bin/uname", "cannot build on Linux aarch64"),
        ("FORMATS=rpm", "the .rpm needs rpmbuild"),
        ("FORMATS=zip", "only tar, deb and rpm"),
        ("export BUILD=a/b", "may only have digits"),
        ("rm -rf .git", "not a git checkout"),
        ("echo >>tools/package/locks/conda.txt", "commit these changes first"),
    ],
)
def test_a_build_that_cannot_work_says_why(tmp_path: Path, change: str, message: str) -> None:
    shutil.copytree(ROOT / "tools/package", tmp_path / "tools/package")
    commit(tmp_path)
    script = f"""
        mkdir bin; echo 'echo Linux x86_64' >bin/uname; echo false >bin/micromamba; chmod +x bin/*
        for name in git mktemp realpath rm; do ln -s "$(command -v $name)" bin; done
        export FORMATS=tar; {change}
        PATH=$PWD/bin tools/package/build.sh dist
    """
    assert message in run("sh", "-ec", script, cwd=tmp_path, fails=True)
    assert not (tmp_path / "dist").exists()
