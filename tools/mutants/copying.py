"""Makes a copy of the project in which each mutant is behind a switch."""

import ast
import shutil
import subprocess
from pathlib import Path

from tools.mutants import switch
from tools.mutants.drawing import Mutant, place_of


def copy_project(root: Path, copy: Path, mutants: list[Mutant]) -> None:
    """Copy the files that git does not ignore. A mutant's position in the list is its switch."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    for name in subprocess.check_output(command, cwd=root, text=True).split("\0"):
        if (root / name).is_file():
            (copy / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(root / name, copy / name)
    shutil.copy(switch.__file__, copy / "etcdpy/_switch.py")
    for path in {mutant.path for mutant in mutants}:
        own = {number: one for number, one in enumerate(mutants) if one.path == path}
        (copy / path).write_text(with_switches((root / path).read_bytes(), own))


def with_switches(source: bytes, mutants: dict[int, Mutant]) -> str:
    """Return a module that runs each of these mutants while the switch of its number is on."""
    numbers = {mutant.place: number for number, mutant in mutants.items()}

    class Switches(ast.NodeTransformer):
        def visit(self, node: ast.AST) -> ast.AST:
            if (number := numbers.get(place_of(node))) is None:
                return self.generic_visit(node)
            new = mutants[number].code
            old = ast.unparse(node)
            is_on = f"_is_on({number})"
            if isinstance(node, ast.expr):
                return ast.parse(f"({new}) if {is_on} else ({old})", mode="eval").body
            return ast.parse(f"if {is_on}: {new}\nelse: {old}").body[0]

    module = Switches().visit(ast.parse(source))
    first = bool(ast.get_docstring(module)) + (b"\nfrom __future__ " in b"\n" + source)
    module.body[first:first] = ast.parse("from etcdpy._switch import is_on as _is_on").body
    return ast.unparse(module)
