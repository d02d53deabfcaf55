"""The flags, make targets and paths in the documentation match the project."""

import re
from importlib import import_module
from pathlib import Path

import pytest

from etcdpy.cli import main
from etcdpy.cli.etcdctl import etcdutl
from etcdpy.cli.etcdctl.parsing.command_table import COMMANDS, flags_of
from etcdpy.cli.etcdctl.v2.command_table import COMMANDS as OLD_COMMANDS
from etcdpy.cli.etcdctl.v2.command_table import ROOT as OLD_ROOT
from etcdpy.cli.play import command as play_command
from etcdpy.cli.serve import grpc_proxy_command, tcp_gateway
from etcdpy.server.settings import sources
from etcdpy.server.settings.config import FIELDS
from etcdpy.server.settings.flags.ignored import NO_EFFECT_FLAGS
from etcdpy.server.settings.renamed import GATES, NEW_NAMES
from tests.conformance import differences
from tests.style.files import ROOT, name_of, prose_files, text_files

CONFIGURATION = ROOT / "docs/reference/configuration.md"
RARE_DIFFERENCES = ROOT / "tests/conformance/reasons.md"

#: Directories that exist only on one person's machine.
_PERSONAL = re.compile(r"(?<![\w.:/-])/(?:home|root|work|Users)/\w")
_LINK = re.compile(r"\]\((?!https?://|#)([^)#]+)")
_FLAG = re.compile(r"(?<![\w-])--([a-z][a-z0-9-]+)")
_TARGET = re.compile(r"\bmake ((?:[a-z]+ ?)+)")
#: Flags that are not settings, and the flags of clients.
OTHER_FLAGS = {
    *("config", "datastore-cafile", "datastore-certfile", "datastore-endpoint"),
    *("datastore-keyfile", "etcd-cafile", "etcd-certfile", "etcd-keyfile", "etcd-servers"),
    "etcd-servers-overrides",
    "ignore-preflight-errors",
    "no-deps",  # of pip
    "clear",  # of venv
    *("ignore-vuln", "osv-url"),  # of pip-audit
    *("notes", "verify-tag"),  # of gh
    "http1",  # of curl, as `--http1.1`
    "ignore-missing",  # of sha256sum
    "nosignature",  # of rpm
    "spider",  # of wget
    *("no-block", "now"),  # of systemctl
    "slurpfile",  # of jq
    *("enumerate", "failovers", "lasting", "seeds", "trace"),  # of the simulators
    "inodes",  # of du
    *("seed", "quick", "tests", "tier"),  # of `make mutants`
    "stall-members",  # of `make test`
    *("against", "allowed", "candidate", "list"),  # of `make compatible`
    *("patch", "prepare", "table"),  # of `make qualify`
    *("build", "for", "from-literal", "replicas", "rm", "wait"),  # kubectl and docker compose
    *("from-file", "ignore-not-found"),  # of kubectl
    *("delete-emptydir-data", "field-selector", "force", "ignore-daemonsets", "limits"),
    *("previous", "requests", "tail", "type"),
    *("atomic", "no-hooks", "reuse-values", "set", "set-string", "show-only"),  # of helm
    "compiled",
    "connections",
    "etcd",
    "json",
    "only",
    "rounds",
    "scale",
    "seconds",
    "update",
    "server",
    "storage",
    "activity",
    "ca-file",
    *("data-raw", "data-urlencode", "no-fail"),  # of curl
    *("retry", "retry-all-errors", "retry-connrefused", "retry-delay"),
    "env-file",
    "no-cache",
    "version",
    "config-file",
}


def test_every_old_flag_is_documented() -> None:
    text = CONFIGURATION.read_text()
    assert [flag for flag in sources.IGNORED_FLAGS if f"`-{flag}`" not in text] == []


def test_every_flag_without_effect_is_documented() -> None:
    text = CONFIGURATION.read_text()
    assert [flag for flag in NO_EFFECT_FLAGS if f"`--{flag}`" not in text] == []


def test_every_new_name_and_feature_gate_is_documented() -> None:
    text = CONFIGURATION.read_text()
    names = [*(f"--{flag}" for flag in NEW_NAMES), *GATES]
    assert [name for name in names if f"`{name}`" not in text] == []


@pytest.mark.parametrize("path", prose_files(), ids=name_of)
def test_a_document_names_only_flags_that_exist(path: Path) -> None:
    known = {field.flag for field in FIELDS} | OTHER_FLAGS | {*NO_EFFECT_FLAGS, *NEW_NAMES}
    known |= set(tcp_gateway.FLAGS) | set(grpc_proxy_command.FLAGS) | set(play_command.FLAGS)
    known |= {flag.name for command in COMMANDS for flag in flags_of(command)}
    for command in (OLD_ROOT, *OLD_COMMANDS, *etcdutl.COMMANDS):
        known |= {name for flag in command.flags for name in (flag.name, flag.shorthand)}
    for place in main.OFFLINE_COMMANDS.values():
        module, _, name = place.partition(":")
        known |= {flag.name for flag in getattr(import_module(f"etcdpy.cli.{module}"), name).flags}
    assert set(_FLAG.findall(path.read_text())) <= known


@pytest.mark.parametrize("path", prose_files(), ids=name_of)
def test_a_document_names_only_targets_that_exist(path: Path) -> None:
    targets = set(re.findall(r"^([a-z]+):", (ROOT / "Makefile").read_text(), re.MULTILINE))
    quoted = "\n".join(re.findall(r"`[^`\n]+`", path.read_text()))
    for names in _TARGET.findall(quoted):
        assert set(names.split()) <= targets


def test_every_difference_that_the_comparisons_allow_is_documented() -> None:
    text = RARE_DIFFERENCES.read_text()
    assert [edge.reason for edge in differences.EDGES.values() if edge.reason not in text] == []


@pytest.mark.parametrize("path", prose_files(), ids=name_of)
def test_a_link_leads_to_a_file_of_the_project(path: Path) -> None:
    for link in _LINK.findall(path.read_text()):
        assert (path.parent / link).exists(), link


@pytest.mark.slow
def test_nothing_names_a_folder_of_one_machine() -> None:
    found = {
        name_of(path): match.group()
        for path in text_files()
        if (match := _PERSONAL.search(path.read_text(errors="replace")))
    }
    assert not found


def test_every_attack_in_the_table_is_tried_by_a_test_that_exists() -> None:
    text = (ROOT / "tests" / "security.md").read_text()
    rows = [line for line in text.splitlines() if line.startswith("| ") and "| Test |" not in line]
    named = [re.findall(r"`(test_\w+)`", row.rpartition(" | ")[2]) for row in rows]
    assert named
    assert all(named), [row for row, tests in zip(rows, named, strict=True) if not tests]
    there = {
        name
        for path in (ROOT / "tests").rglob("test_*.py")
        for name in re.findall(r"^ *(?:async )?def (test_\w+)\(", path.read_text(), re.MULTILINE)
    }
    assert {name for tests in named for name in tests} <= there
