"""The modules of etcdctl have no dynamic imports and no import cycles."""

from graphlib import TopologicalSorter

import grimp

from tests.style.files import ROOT


def test_there_is_no_import_cycle_even_inside_functions() -> None:
    graph = grimp.build_graph("etcdpy", cache_dir=None)
    modules = graph.find_descendants("etcdpy.cli.etcdctl")
    imports = {name: graph.find_modules_directly_imported_by(name) & modules for name in modules}
    assert (
        "etcdpy.cli.etcdctl.commands.kv.keys" in imports["etcdpy.cli.etcdctl.commands.dispatch"]
    )  # an import inside a function
    TopologicalSorter(imports).prepare()  # raises CycleError, which names the cycle


def test_no_import_is_hidden_from_the_checks() -> None:
    paths = (ROOT / "etcdpy/cli/etcdctl").rglob("*.py")
    assert [path.name for path in paths if "import_module" in path.read_text()] == []
