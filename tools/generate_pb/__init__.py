"""Generates the Python modules of `etcdpy.pb` from its .proto files.

    python -m tools.generate_pb

Commit the output. `schema` runs protoc, and each of `constants`, `requests` and `messages` writes
one kind of module. The tables at the top of those three say which messages are included.
"""

import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tools.generate_pb import constants, messages, requests, schema


def generate() -> dict[Path, str]:
    """Return the text of every generated file, by its path in the repository."""
    with TemporaryDirectory() as directory:
        output = Path(directory, schema.PACKAGE)
        types = schema.compile_protos(Path(directory))
        modules = constants.modules(types) | requests.modules(types) | messages.modules(types)
        for name, source in modules.items():
            (output / name).parent.mkdir(exist_ok=True)
            (output / name).write_text(source)
        for command in (["check", "--select=I,F401,RUF023", "--fix-only"], ["format"]):
            options = ["--quiet", "--no-cache", f"--config={schema.ROOT / 'pyproject.toml'}"]
            paths = [output / name for name in modules]
            ruff = [sys.executable, "-m", "ruff", *command, *options, *paths]
            subprocess.run(ruff, check=True, cwd=schema.ROOT)
        return {
            schema.ROOT / path.relative_to(directory): path.read_text()
            for path in sorted(output.rglob("*.py*"))
        }
