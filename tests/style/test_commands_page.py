"""The generated page of commands is current, and has every command with all of its flags."""

import re

import pytest

from etcdpy.cli import main
from etcdpy.cli.etcdctl import etcdutl
from etcdpy.cli.etcdctl.parsing import command_table as v3
from etcdpy.cli.etcdctl.v2 import command_table as v2
from etcdpy.cli.serve import grpc_proxy_command, tcp_gateway
from tools.generate_commands import PAGE, generate


def section(heading: str) -> str:
    """Return the page's text from a heading to the next."""
    return PAGE.read_text().split(f"# {heading}\n")[1].split("\n##")[0]


def test_the_page_is_current() -> None:
    is_current = PAGE.read_text() == generate()  # a diff of the page would be slow and long
    assert is_current, "run `make schema`"


def test_every_command_in_the_help_of_etcdpy_has_a_section() -> None:
    listed = main.USAGE.split("Commands:\n")[1].split("\n\n")[0]
    names = re.findall(r"^  ([a-z]+(?:[ -][a-z]+)*) ", listed, re.MULTILINE)
    headings = re.findall(r"^### etcdpy (.+)$", PAGE.read_text(), re.MULTILINE)
    assert sorted(headings) == sorted(names)


@pytest.mark.parametrize(
    ("heading", "table"), [("etcdctl for v2", v2), ("etcdctl for v3", v3), ("etcdutl", etcdutl)]
)
def test_a_command_is_followed_by_its_flags(heading, table) -> None:
    entries = section(heading).split("\n**`")[1:]
    for command in table.COMMANDS:
        if not command.handler and not command.shared_flags:
            continue
        title = re.compile(rf"{command.name}(?:`| [<\[-])")
        (entry,) = filter(title.match, entries)
        names = " ".join(re.findall(r"^- (.+?): ", entry, re.MULTILINE))
        flags = (*command.flags, *command.shared_flags)
        assert {flag.name for flag in flags} <= set(re.findall(r"`--?([\w-]+)", names))


@pytest.mark.parametrize("proxy", [tcp_gateway.COMMAND, grpc_proxy_command.COMMAND])
def test_a_proxy_has_all_of_its_flags(proxy) -> None:
    shown = re.findall(r"^- `--([\w-]+)`: \S", section(f"etcdpy {proxy.name} start"), re.MULTILINE)
    assert shown == list(proxy.flags)
