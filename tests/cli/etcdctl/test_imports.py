"""etcdctl has no import cycles, and no dynamic imports but those of the command tables."""

from graphlib import TopologicalSorter

import grimp
import pytest

from etcdpy.cli.etcdctl import etcdutl
from etcdpy.cli.etcdctl.commands import dispatch
from etcdpy.cli.etcdctl.parsing.command_table import COMMANDS
from tests.style.files import ROOT


@pytest.mark.slow
def test_there_is_no_import_cycle_even_inside_functions() -> None:
    graph = grimp.build_graph("etcdpy", cache_dir=None)
    modules = graph.find_descendants("etcdpy.cli.etcdctl")
    imports = {name: graph.find_modules_directly_imported_by(name) & modules for name in modules}
    handlers = {command.handler for command in (*COMMANDS, *etcdutl.COMMANDS) if command.handler}
    named = {f"{dispatch.__package__}.{handler.rpartition('.')[0]}" for handler in handlers}
    imports[dispatch.__name__] |= named & modules
    assert "etcdpy.cli.etcdctl.commands.kv.keys" in imports[dispatch.__name__]
    TopologicalSorter(imports).prepare()  # raises CycleError, which names the cycle


def test_no_other_import_is_hidden_from_the_checks() -> None:
    paths = (ROOT / "etcdpy/cli/etcdctl").rglob("*.py")
    assert [path.name for path in paths if "import_module" in path.read_text()] == ["dispatch.py"]
