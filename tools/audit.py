"""`make audit`: fails if a version that we ship or allow has a security advisory.

It runs pip-audit on the package's locks, and on the lower bounds in pyproject.toml, which are the
oldest versions that pip may install. Any arguments are passed to pip-audit.
"""

import json
import re
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Sequence
from pathlib import Path

_LOCKS = ("tools/package/locks/runtime.txt", "tools/package/locks/build.txt")
_PYPROJECT = "pyproject.toml"
# PyPI's own service knows only released versions, and a lower bound need not be one.
_OPTIONS = ("--vulnerability-service=osv", "--strict", "--no-deps", "--disable-pip")


class AuditError(Exception):
    """The advisories are unknown. The message says why."""


def read_lock(path: str) -> list[str]:
    """Return the versions in a lock, as NAME==VERSION."""
    return re.findall(r"^\S+==\S+", Path(path).read_text(), re.MULTILINE)


def read_lower_bounds(path: str) -> list[str]:
    """Return the oldest allowed version of each dependency that has one, as NAME==VERSION."""
    project = tomllib.loads(Path(path).read_text())["project"]
    pins = []
    for requirement in (*project["dependencies"], *project["optional-dependencies"]["s3"]):
        if bound := re.match(r"([\w.-]+).*?>=([\w.]+)", requirement):
            pins.append(f"{bound[1]}=={bound[2]}")
    return pins


def find_advisories(pins: Sequence[str], arguments: Sequence[str]) -> list[str]:
    """Return a line for each advisory of these versions. Raises: AuditError."""
    with tempfile.NamedTemporaryFile("w", suffix=".txt") as requirements:
        print(*pins, sep="\n", file=requirements, flush=True)
        command = [sys.executable, "-m", "pip_audit", *_OPTIONS, "--format=json"]
        command += ["--requirement", requirements.name, *arguments]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
    # pip-audit exits with 1 for an advisory and for an error, but only the former has a report.
    try:
        dependencies = json.loads(done.stdout)["dependencies"]
    except ValueError:
        raise AuditError(done.stderr.strip().rpartition("\n")[2]) from None
    lines = []
    for dependency in dependencies:
        for advisory in dependency["vulns"]:
            fixes = " or ".join(advisory["fix_versions"]) or "no release yet"
            version = f"{dependency['name']} {dependency['version']}"
            lines.append(f"{version} has {advisory['id']}, fixed in {fixes}")
    return lines


def main(arguments: Sequence[str]) -> int:
    """Audit the checkout in the working directory, and return the exit code."""
    sources = {path: read_lock(path) for path in _LOCKS}
    sources[_PYPROJECT] = read_lower_bounds(_PYPROJECT)
    exit_code = 0
    for path, pins in sources.items():
        try:
            advisories = find_advisories(pins, arguments)
        except AuditError as error:
            print(f"audit: got no result from the advisory service: {error}", file=sys.stderr)
            return 2
        for line in advisories or [f"no advisory for {len(pins)} versions"]:
            print(f"{path}: {line}")
        if advisories:
            exit_code = 1
    if exit_code:
        print("audit: follow docs/internals/maintenance.md#ship-a-dependencys-fix", file=sys.stderr)
    return exit_code


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
