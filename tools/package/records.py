"""Turns the records of conda and pip into locks and licences, for build.sh and lock.sh.

A lock has hashes but no URLs, so that it works with any mirror.
"""

import json
import re
import shutil
import sys
import tomllib
from pathlib import Path

_HEADER = "# Written by `make locks`."
_LICENCE_NAME = re.compile("licen[cs]e|copying|notice|sboms/", re.IGNORECASE)
#: Only the title is in capitals. Other licences, such as Python's, mention the GPL in their text.
_GPL_TITLE = re.compile(rb"GNU (\w+ )?GENERAL PUBLIC LICENSE")


def _read_conda(prefix: str) -> list[dict]:
    return [json.loads(path.read_text()) for path in sorted(Path(prefix).glob("conda-meta/*.json"))]


def print_requirements(pyproject: str) -> None:
    """Print what etcdpy requires with S3 support."""
    project = tomllib.loads(Path(pyproject).read_text())["project"]
    print(*project["dependencies"], *project["optional-dependencies"]["s3"], sep="\n")


def lock_conda(prefix: str) -> None:
    """Print the lock of a conda environment."""
    print(_HEADER)
    for record in _read_conda(prefix):
        print("{name}={version}={build}[sha256={sha256}]".format(**record))


def lock_pip(report: str) -> None:
    """Print the lock of the wheels in a report of `pip install`."""
    lines = []
    for item in json.loads(Path(report).read_text())["install"]:
        metadata = item["metadata"]
        source = item["download_info"]
        digest = source["archive_info"]["hashes"]["sha256"]
        lines.append(f"{metadata['name'].lower()}=={metadata['version']} --hash=sha256:{digest}")
    print(_HEADER, *sorted(lines), sep="\n")


def _reject_gpl(package: str, texts: Path) -> None:
    """Exit on a GPL text. No GPL code is bundled, so either the library or its text is wrong."""
    for path in texts.rglob("*"):
        if path.is_file() and _GPL_TITLE.search(path.read_bytes()):
            sys.exit(
                f"package: the licence file {path.name} of {package} is a GPL."
                " In tools/package/build.sh, remove the modules that need this library"
            )


def copy_licences(conda: str, tools: str, tree: str, embedded: str) -> None:
    """Collect the licence of each bundled package. Exits if one has none, or has a GPL."""
    python = Path(tree, "python")
    target = Path(tree, "share/licenses")
    shipped = {str(path.relative_to(python)) for path in python.glob("*/*")}
    bundled = [record for record in _read_conda(conda) if shipped & set(record["files"])]
    for record in bundled + _read_conda(embedded):
        texts = Path(record["extracted_package_dir"], "info/licenses")
        _reject_gpl(record["name"], texts)
        shutil.copytree(texts, target / record["name"])
    site = "lib/python{}.{}/site-packages".format(*sys.version_info)
    # The compiled modules contain mypyc's runtime.
    (mypy,) = Path(tools, site).glob("mypy-*.dist-info")
    for folder in (mypy, *(python / site).glob("*.dist-info")):
        names = [path.relative_to(folder) for path in folder.rglob("*") if path.is_file()]
        if not (licences := [name for name in names if _LICENCE_NAME.search(str(name))]):
            sys.exit(f"package: {folder.name} has no licence file")
        for name in licences:
            copy = target / folder.stem / str(name).removeprefix("licenses/")
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(folder / name, copy)


_COMMANDS = {
    "requirements": print_requirements,
    "lock-conda": lock_conda,
    "lock-pip": lock_pip,
    "licences": copy_licences,
}

if __name__ == "__main__":
    _COMMANDS[sys.argv[1]](*sys.argv[2:])
