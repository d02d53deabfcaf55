"""What the parts need from the machine, checked before any of them starts.

Programs that can be unpacked under build/ are installed there. System packages are only named,
because installing them changes the machine and starts services.
"""

import re
import subprocess
from collections.abc import Iterable, Mapping, Sequence
from fnmatch import fnmatch
from pathlib import Path
from typing import NamedTuple

from etcdpy import __version__
from tools.pythons import PYTHONS

#: A download from conda-forge takes a minute or two.
_DEADLINE_S = 900
_PROGRAMS = "build/qualify/programs"
#: Directories that come first on the PATH of the probes and of the parts.
PATH_FIRST = ("build/reference", f"{_PROGRAMS}/bin")
_SUITES = (
    "pure-*",
    "compiled-*",
    "etcd-*",
    "console",
    "manual",
    "deployments",
    "soak-*",
    "release",
)
_ALL_TESTS = (*_SUITES, "acceptance-*", "compatible")


class Prerequisite(NamedTuple):
    """Something that parts need. `probe` and `remedy` are shell commands."""

    name: str
    #: Patterns for the names of the parts that need it.
    parts: Sequence[str]
    probe: str
    remedy: str
    is_automatic: bool = False


def _debian(packages: str, probe: str, parts: Sequence[str] = _ALL_TESTS) -> Prerequisite:
    return Prerequisite(packages, parts, probe, f"apt-get install {packages}")


def _create(prefix: str, packages: str) -> str:
    return f'micromamba create -qy -p "$PWD/{prefix}" --override-channels -c conda-forge {packages}'


def _conda(packages: str, prefix: str, program: str, parts: Sequence[str]) -> Prerequisite:
    probe = f"test -x {prefix}/bin/{program}"
    return Prerequisite(packages, parts, probe, _create(prefix, packages), is_automatic=True)


def _link(name: str) -> str:
    """Put one program on the PATH. Its environment also has others, such as its own `openssl`."""
    return f"mkdir -p {_PROGRAMS}/bin && ln -sf ../{name}/bin/{name} {_PROGRAMS}/bin/"


def _python(version: str, *parts: str) -> Prerequisite:
    name = f"python{version}"
    remedy = f"{_create(f'{_PROGRAMS}/{name}', f'python={version}')} && {_link(name)}"
    probe = f"{name} -c 'import ensurepip, venv'"
    return Prerequisite(name, ("installation", "release", *parts), probe, remedy, is_automatic=True)


_KUBERNETES = "kubernetes-server=1.34 kubernetes-client=1.34"
PREREQUISITES = (
    Prerequisite("root", (*_ALL_TESTS, "*-faults"), 'test "$(id -u)" = 0', "sudo make qualify"),
    Prerequisite(
        "network and mount namespaces",
        _ALL_TESTS,
        "unshare --net --mount true",
        "use a virtual machine or a privileged container",
    ),
    Prerequisite(
        "user namespaces",
        ["fuzzer"],
        "unshare --net --map-root-user true",
        "use a virtual machine or a privileged container",
    ),
    Prerequisite(
        "loop devices",
        (*_SUITES, "storage-faults"),
        "losetup --find",
        "use a virtual machine or a privileged container",
    ),
    Prerequisite(
        "the git history", ("*",), "git cat-file -e 1e02830^{commit}", "git fetch --unshallow"
    ),
    Prerequisite(
        "etcd 3.5",
        (*_ALL_TESTS, "cluster-faults"),
        "test -x build/reference/etcd",
        "make reference",
        is_automatic=True,
    ),
    Prerequisite(
        "etcd 3.4",
        _SUITES,
        "IFS=:; for d in $PATH; do $d/etcd --version; done | grep 'etcd Version: 3.4'",
        "apt-get install etcd-server etcd-client, on Debian 12",
    ),
    *map(_python, PYTHONS[:-1]),
    _python(PYTHONS[-1], "*-newest"),
    Prerequisite(
        "Prometheus",
        ["alerts"],
        "test -x build/prometheus/promtool",
        "tests/harness/fetch_prometheus.sh build/prometheus",
        is_automatic=True,
    ),
    Prerequisite(
        "atheris",
        ["fuzzer"],
        '"$QUALIFY_PYTHON" -c "import atheris"',
        '"$QUALIFY_PYTHON" -m pip install --quiet --editable ".[fuzz]"',
        is_automatic=True,
    ),
    _conda(_KUBERNETES, "build/kubernetes-1.34", "kube-apiserver", ["acceptance-*"]),
    _conda("seaweedfs=4.18", "build/seaweedfs-4.18", "weed", ["disaster", "soak-*"]),
    _conda("docker-compose", "build/docker-compose", "docker-compose", ["deployments"]),
    Prerequisite(
        "helm",
        ("pure-*", "compiled-*", "deployments", "acceptance-*"),
        "command -v helm",
        f"{_create(f'{_PROGRAMS}/helm', 'kubernetes-helm')} && {_link('helm')}",
        is_automatic=True,
    ),
    _conda("go-nocgo=1.26", f"{_PROGRAMS}/go", "go", ["certificates"]),
    *(
        _debian(name, f"command -v {name}")
        for name in ("chromium", "curl", "gcc", "jq", "nginx", "npm", "openssl", "wget", "wrk")
    ),
    *(_debian(name, f"command -v {name}", ["acceptance-*"]) for name in ("caddy", "haproxy")),
    Prerequisite("micromamba", ["release"], "command -v micromamba", "see docs/start/install.md"),
    Prerequisite(
        f"a section for {__version__} in CHANGELOG.md",
        ["release"],
        f"grep -E '^## {re.escape(__version__)}( |$)' CHANGELOG.md",
        "set the version, as docs/internals/releasing.md says",
    ),
    _debian("rpm", "command -v rpmbuild", ["release"]),
    _debian("iproute2", "command -v ip", (*_ALL_TESTS, "fuzzer")),
    _debian("shellcheck", "command -v shellcheck", _SUITES),
    _debian("nftables", "command -v nft"),
    _debian("locales", "test -e /usr/share/i18n/charmaps/GBK.gz"),
    _debian("nghttp2-client", "command -v h2load"),
    _debian("systemd", "command -v systemd-analyze"),
    _debian("ansible-core", "command -v ansible-playbook", ["soak-other"]),
    _debian("default-jdk-headless", "command -v javac", ["acceptance-*"]),
    _debian("postgresql", "ls /usr/lib/postgresql/*/bin/initdb", ["acceptance-*"]),
    _debian(
        "golang-go golang-etcd-server-dev",
        "command -v go && test -d /usr/share/gocode/src/go.etcd.io/etcd/clientv3",
        (*_ALL_TESTS, "compare"),
    ),
    Prerequisite(
        "Node.js 26",
        (*_SUITES, "acceptance-*"),
        "node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)'",
        "install it from https://nodejs.org, or with `micromamba install nodejs=26`",
    ),
    Prerequisite(
        "grpc-js",
        _SUITES,
        'test -d "${NODE_PATH:-$(npm root --global)}/@grpc/grpc-js"',
        "npm install --global @grpc/grpc-js",
    ),
)


def find_missing(
    prerequisites: Iterable[Prerequisite],
    names: Sequence[str],
    root: Path,
    environment: Mapping[str, str],
) -> list[Prerequisite]:
    """Install what the named parts need where that is automatic, and return what is missing."""

    def succeeds(command: str, output: int | None = subprocess.DEVNULL) -> bool:
        try:
            return not subprocess.call(
                ["sh", "-c", command],
                cwd=root,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                timeout=_DEADLINE_S,
            )
        except subprocess.TimeoutExpired:
            return False

    missing = []
    for needed in prerequisites:
        is_needed = any(fnmatch(name, pattern) for name in names for pattern in needed.parts)
        if not is_needed or succeeds(needed.probe):
            continue
        if needed.is_automatic:
            print(f"installing {needed.name}", flush=True)
            if succeeds(needed.remedy, output=None) and succeeds(needed.probe):
                continue
        missing.append(needed)
    return missing
