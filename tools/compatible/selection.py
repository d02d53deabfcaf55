"""A pytest plugin that selects a release's tests of what programs rely on.

A test is selected if it starts a member or a command as a real process, or uses the public Python
API. To find that out, the plugin follows the names in the test and its fixtures through the
release's helpers. Two kinds of test are left out, because they fail without harm to any program:

- those that run a still earlier release, which is no neighbour of the candidate;
- those that start no real member, and build a server from internal classes instead.

`--list-to` runs on the release's own packages, so that no candidate can shrink the selection.
`--select-from` then runs the listed tests on the candidate. This file is copied into the release's
project, so it must not import other tools.
"""

import inspect
import sys
from collections.abc import Iterator
from enum import Enum, auto
from functools import partial
from pathlib import Path
from types import CodeType, FunctionType, ModuleType

import pytest

_PUBLIC_MODULES = ("etcdpy", "etcdpy.testing")
_HELPER_PACKAGES = ("tests.", "benchmarks.", "tools.")
_SERVER_PACKAGES = ("etcdpy.server.", "etcdpy.cluster.", "etcdpy.mvcc.", "etcdpy.tree.")
#: Their tests check the project's own tools, and start members only as test data.
_TOOL_FOLDERS = ("tests/benchmarks/", "tests/harness/", "tests/packaging/")
#: Each replays recordings of etcd, and leaves most of them to soak runs.
RECORDINGS_SUFFIX = "_golden.py"
#: This case replays a recording on internal classes, and the case `etcdpy` on a real member.
_INTERNAL_CASE = "faces"


class Use(Enum):
    """What a test can depend on."""

    MEMBER = auto()
    COMMAND = auto()
    PUBLIC_API = auto()
    SERVER_PARTS = auto()
    EARLIER_RELEASE = auto()


_KNOWN_USES = {
    "tests.harness.process.Member": Use.MEMBER,
    # These run members from a shell, a unit or a manifest.
    "tests.style.blocks.Machine": Use.MEMBER,
    "tests.deploy.network.Host": Use.MEMBER,
    "tests.cli.init.machine.Machine": Use.COMMAND,
    # These run the manual's Python blocks and the examples.
    "tests.testing.runs.python_blocks": Use.PUBLIC_API,
    "runpy.run_path": Use.PUBLIC_API,
    "tests.harness.releases.unpack_release": Use.EARLIER_RELEASE,
}
#: Words of the command lines that start a command.
_COMMAND_WORDS = ("etcdpy", "etcdpy.cli.etcdctl")


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the options of the two steps."""
    parser.addoption("--list-to", type=Path, help="write the selected tests to this file")
    parser.addoption("--select-from", type=Path, help="run only the tests in this file")


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Keep the selected cases."""
    cases = [item for item in items if _is_wanted_case(item)]
    if path := config.getoption("--list-to"):
        finder = _UseFinder()
        tests = {_test_of(item): item for item in cases}
        selected = [test for test, item in tests.items() if _is_public(finder.uses_of(item))]
        path.write_text("".join(f"{test}\n" for test in selected))
    else:
        selected = config.getoption("--select-from").read_text().splitlines()
    wanted = set(selected)
    items[:] = [item for item in cases if _test_of(item) in wanted]


def _test_of(item: pytest.Item) -> str:
    """Return an ID without its case, because the cases can depend on the candidate."""
    return item.nodeid.partition("[")[0]


def _parameters_of(item: pytest.Item) -> list[object]:
    callspec = getattr(item, "callspec", None)
    return list(callspec.params.values()) if callspec else []


def _is_wanted_case(item: pytest.Item) -> bool:
    if item.nodeid.startswith(_TOOL_FOLDERS):
        return False
    if item.get_closest_marker("acceptance") or item.get_closest_marker("live"):
        return False
    if item.path.name.endswith(RECORDINGS_SUFFIX):
        return _INTERNAL_CASE not in _parameters_of(item)
    return not item.get_closest_marker("soak")


def _is_public(uses: set[Use]) -> bool:
    if Use.EARLIER_RELEASE in uses:
        return False
    if Use.MEMBER in uses:
        return True
    return bool(uses & {Use.COMMAND, Use.PUBLIC_API}) and Use.SERVER_PARTS not in uses


class _UseFinder:
    """Follows the references from a test. What a name refers to is looked up, and not run."""

    def __init__(self) -> None:
        modules = [sys.modules[name] for name in _PUBLIC_MODULES if name in sys.modules]
        self._public_ids = {
            id(getattr(module, name))
            for module in modules
            for name in getattr(module, "__all__", ())
        }
        # By ID. Each entry holds its object, so that no ID is reused.
        self._steps: dict[int, tuple[object, Use | None, list[object]]] = {}

    def uses_of(self, item: pytest.Item) -> set[Use]:
        """Return all that the test, its parameters and its fixtures use."""
        if not isinstance(item, pytest.Function):
            return set()
        pending = [item.function, *_parameters_of(item)]
        for definitions in item._fixtureinfo.name2fixturedefs.values():  # noqa: SLF001
            fixture = definitions[-1]  # it overrides the others
            if not _is_for_all_tests(fixture):
                pending.append(fixture.func)
        uses = set()
        seen = set()
        while pending:
            value = pending.pop()
            if id(value) in seen:
                continue
            seen.add(id(value))
            if id(value) not in self._steps:
                use = self._classify(value)
                self._steps[id(value)] = (value, use, [] if use else list(_references_of(value)))
            _, use, references = self._steps[id(value)]
            if use:
                uses.add(use)
            pending += references
        return uses

    def _classify(self, value: object) -> Use | None:
        if isinstance(value, tuple) and _is_command_line(value):
            return Use.COMMAND
        if not isinstance(value, (type, FunctionType)):
            return None
        module = value.__module__ or ""
        if isinstance(value, type) and issubclass(value, (tuple, Enum, Exception)):
            return None  # internal code shares such plain data with the public API
        if id(value) in self._public_ids or module.startswith("etcdpy_pytest"):
            return Use.PUBLIC_API
        if isinstance(value, type) and module.startswith(_SERVER_PACKAGES):
            return Use.SERVER_PARTS
        return _KNOWN_USES.get(f"{module}.{value.__qualname__}")


def _is_for_all_tests(fixture: pytest.FixtureDef[object]) -> bool:
    return fixture._autouse and fixture.baseid in ("", "tests")  # noqa: SLF001


def _is_command_line(words: tuple[object, ...]) -> bool:
    texts = [word for word in words if type(word) is str]
    has_python = "-m" in texts or sys.executable in texts
    return has_python and any(word in texts for word in _COMMAND_WORDS)


def _references_of(value: object) -> Iterator[object]:
    """Yield what a helper or a container refers to. The product's own code is not followed."""
    match value:
        case tuple() | list() | set() | frozenset():
            yield from value
        case dict():
            yield from value.values()
        case partial():
            yield from (value.func, value.args, value.keywords)
        case property():
            yield value.fget
        case type():
            if _is_helper(value.__module__):
                yield from (*value.__bases__, *vars(value).values())
        case staticmethod() | classmethod():
            yield value.__func__
        case Enum():
            pass  # it is only a label, such as the kind of server
        case _:
            yield type(value)
            # Decorators, such as those of cached functions and context managers, set this.
            yield inspect.getattr_static(value, "__wrapped__", None)
            if isinstance(value, FunctionType) and _is_helper(value.__module__):
                yield from _references_in(value, value.__code__)


def _references_in(function: FunctionType, code: CodeType) -> Iterator[object]:
    yield code.co_consts  # they may be the words of a command line
    for name in code.co_names:
        value = function.__globals__.get(name)
        if isinstance(value, ModuleType):
            yield from (vars(value).get(attribute) for attribute in code.co_names)
        else:
            yield value
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _references_in(function, constant)


def _is_helper(module: str | None) -> bool:
    # Without `__init__.py` in its folder, a test module has no package.
    return (module or "").startswith((*_HELPER_PACKAGES, "test_", "conftest"))
