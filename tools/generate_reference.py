"""Writes docs/reference/python-reference.md from the public API's signatures and docstrings.

Run `python -m tools.generate_reference` after changing either, and commit the page. Signatures are
read from the source, so that the page is the same on every Python version.
"""

import ast
import inspect
import re
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import etcdpy
import etcdpy.testing

PAGE = Path(__file__).resolve().parents[1] / "docs/reference/python-reference.md"
INTRODUCTION = """\
<!-- Generated from the docstrings by `python -m tools.generate_reference`. -->
# Python API reference

This page lists the public API of `etcdpy` and `etcdpy.testing`; all other modules are internal.
The guides to [Python](../guides/python.md) and [pytest](../guides/pytest.md) explain how to use it.
Times are in seconds. A class that is shown without a constructor is only returned by other methods.
The type `Access` is one of `"read"`, `"write"` and `"readwrite"`.
An `Async` class has the constructor, methods and guarantees of the blocking one, with `async with`
in place of `with`, and `Async` classes in its signatures. Its section lists only the differences.

A method that is shown without a result returns `None`. A parameter without a type is a `bool` if
its default is `True` or `False`, and otherwise has its usual type:

| Parameter | Type |
|---|---|
{usual_types}

| Constant | Meaning |
|---|---|
| `__version__` | The version of etcdpy |
| `ETCD_VERSION` | The etcd release that the server reports by default |
| `CLUSTER_VERSION` | The version that members agree on internally; `/version` shows another |
| `PEER_VERSION` | The etcd version that members report to each other |
"""
#: The sections, and the modules below `etcdpy` whose classes they describe, in this order.
SECTIONS = {
    "Servers": ("server.embedded.server", "server.embedded."),
    "Clients": ("client.client", "client.async_client"),
    "Results and watches": (
        "client.results",
        "client.listings",
        "client.iterators",
        "client.async_iterators",
    ),
    "Views": ("client.views", "client.view_state"),
    "Transactions": ("client.txn",),
    "Leases, locks and elections": (
        "client.coordination.lease",
        "client.coordination.lock",
        "client.coo",
    ),
    "Administration": ("client.admin.",),
    "Testing": ("testing.single", "testing."),
    "Exceptions": ("exceptions",),
}
#: The types that the introduction gives once, so that the signatures can omit them.
USUAL_TYPES = {
    "str | bytes": ("key", "value", "prefix", "start", "name"),
    "str | bytes | None": ("end",),
    "float | None": ("timeout",),
    "int | None": (
        *("revision", "start_revision", "limit"),
        *("min_mod_revision", "max_mod_revision", "min_create_revision", "max_create_revision"),
    ),
    "str | PathLike[str] | None": ("ca_file", "cert_file", "key_file"),
    "str": ("user", "role"),
    "str | None": ("endpoint",),
    "int | Lease | AsyncLease | None": ("lease",),
}

Definition = ast.FunctionDef | ast.AsyncFunctionDef


@cache
def _source_of(module: str) -> tuple[list[str], dict[str, ast.ClassDef]]:
    text = inspect.getsource(sys.modules[module])
    classes = {node.name: node for node in ast.parse(text).body if isinstance(node, ast.ClassDef)}
    return text.splitlines(), classes


def _node_of(kind: type) -> ast.ClassDef:
    return _source_of(kind.__module__)[1][kind.__name__]


def _is_ours(value: object) -> bool:
    return isinstance(value, type) and value.__module__.startswith("etcdpy.")


def _resolve_twin(owner: type, node: ast.stmt) -> ast.stmt:
    """Return the `def` that an assignment from `etcdpy.client.twins` stands for, or the node."""
    match node:
        case ast.Assign(
            value=ast.Call(ast.Name("blocking" | "converting"), [ast.Attribute() as name, *result])
        ):
            body = _source_of(owner.__module__)[1][name.value.id].body
            twin = next(one for one in body if getattr(one, "name", "") == name.attr)
            returns = result[0] if result else twin.returns
            return ast.FunctionDef(twin.name, twin.args, twin.body, [], returns)
    return node


def _methods_of(kind: type) -> dict[str, tuple[type, Definition]]:
    """Return the constructor and the public methods and properties, including inherited ones."""
    return {
        node.name: (base, node)
        for base in filter(_is_ours, reversed(kind.__mro__))
        for node in (_resolve_twin(base, statement) for statement in _node_of(base).body)
        if isinstance(node, Definition) and (node.name == "__init__" or node.name[0] != "_")
    }


def _classes_in(owner: type, annotation: ast.AST | None) -> list[type]:
    """Return the classes of etcdpy that an annotation in `owner` names."""
    names = re.findall(r"\w+", ast.unparse(annotation)) if annotation else []
    scope = vars(sys.modules[owner.__module__])
    return [scope[name] for name in names if _is_ours(scope.get(name))]


def public_classes() -> list[type]:
    """Return the exported classes. Raises: ValueError if their methods name another of ours."""
    packages = (etcdpy, etcdpy.testing)
    values = [getattr(package, name) for package in packages for name in package.__all__]
    found = list(dict.fromkeys(filter(_is_ours, values)))
    for kind in found:
        for name, (owner, node) in _methods_of(kind).items():
            named = _classes_in(owner, node.args) + _classes_in(owner, node.returns)
            if name != "__init__" and (hidden := set(named) - set(found)):
                raise ValueError(f"{kind.__name__}.{name} names unexported classes: {hidden}")
    return found


def _annotation(node: ast.expr) -> str:
    is_quoted = isinstance(node, ast.Constant) and isinstance(node.value, str)
    return node.value if is_quoted else ast.unparse(node).removeprefix("builtins.")


def _parameters(arguments: ast.arguments) -> Iterator[str]:
    def show(argument: ast.arg, default: ast.expr | None = None) -> str:
        annotation = _annotation(argument.annotation)
        is_switch = annotation == "bool" and isinstance(default, ast.Constant)
        if is_switch or argument.arg in USUAL_TYPES.get(annotation, ()):
            return argument.arg + (f"={ast.unparse(default)}" if default else "")
        return f"{argument.arg}: {annotation}" + (f" = {ast.unparse(default)}" if default else "")

    positional = [*arguments.posonlyargs, *arguments.args][1:]
    defaults = [None] * (len(positional) - len(arguments.defaults)) + arguments.defaults
    yield from map(show, positional, defaults, strict=True)
    if arguments.vararg or arguments.kwonlyargs:
        yield "*" + (show(arguments.vararg) if arguments.vararg else "")
    yield from map(show, arguments.kwonlyargs, arguments.kw_defaults, strict=True)
    if arguments.kwarg:
        yield "**" + show(arguments.kwarg)


def _signature(name: str, owner: type, node: Definition) -> str:
    if any(ast.unparse(one).endswith("property") for one in node.decorator_list):
        return f"{name}: {_annotation(node.returns)}"
    result = f" -> {_annotation(node.returns)}".removesuffix(" -> None")
    scope = vars(sys.modules[owner.__module__])
    parameters = ", ".join(_parameters(node.args))
    parameters = re.sub(r"(?<== )[A-Z_]+\b(?![a-z])", lambda m: repr(scope[m[0]]), parameters)
    return f"{name}({parameters}){result}"


def _prose(node: Definition | ast.ClassDef) -> str:
    return ast.get_docstring(node) or ""


def _item(signature: str, text: str) -> str:
    name, rest = re.fullmatch(r"([\w. ]+)(.*)", signature).groups()
    return f"**`{name}`**`{rest}`\n\n{text}".strip()


def _fields(kind: type) -> Iterator[str]:
    """Yield a list item for each field or enum member, with its `#:` comment."""
    lines = _source_of(kind.__module__)[0]
    for node in _node_of(kind).body:
        if isinstance(node, ast.AnnAssign):
            text = f"{ast.unparse(node.target)}: {_annotation(node.annotation)}"
        elif isinstance(_resolve_twin(kind, node), ast.Assign):
            text = ast.unparse(node)
        else:
            continue
        above = re.search(r"(?:^ *#: .*\n)*\Z", "\n".join(lines[: node.lineno - 1]) + "\n", re.M)
        comment = " ".join(above[0].replace("#:", "").split())
        if text[0] != "_":
            yield f"- `{text}`" + (f": {comment}" if comment else "")


def _constructor(kind: type, public: list[type]) -> str:
    """Describe the constructor, unless it is internal: empty, positional-only or of other types."""
    if "__init__" not in _methods_of(kind) or issubclass(kind, Exception):
        return ""
    owner, node = _methods_of(kind)["__init__"]
    has_parameters = any(_parameters(node.args)) and not node.args.posonlyargs
    if not has_parameters or any(one not in public for one in _classes_in(owner, node.args)):
        return ""
    return _item(_signature(kind.__name__, owner, node), _prose(node))


def _link(kind: type) -> str:
    return f"[`{kind.__name__}`](#{kind.__name__.lower()})"


def _names(names: list[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def _alternatives(annotation: str) -> str:
    """Return a union for a table's cell, which cannot contain `|`."""
    return " or ".join(f"`{one}`" for one in annotation.split(" | "))


def _method(kind: type, name: str) -> str:
    owner, node = _methods_of(kind)[name]
    is_on_class = any(ast.unparse(one) == "classmethod" for one in node.decorator_list)
    prefix = "async " * isinstance(node, ast.AsyncFunctionDef) + f"{kind.__name__}." * is_on_class
    return _item(prefix + _signature(name, owner, node), _prose(node))


def _methods(kind: type, earlier: list[type]) -> Iterator[str]:
    """Yield the methods and properties. Those that a related class has shown are only named."""
    bases = set(filter(_is_ours, kind.__mro__))
    related = [one for one in earlier if bases & set(one.__mro__)]
    repeated: dict[type, list[str]] = {}
    for name in _methods_of(kind):
        if name == "__init__":
            continue
        text = _method(kind, name)
        same = [one for one in related if name in _methods_of(one) and _method(one, name) == text]
        if same:
            repeated.setdefault(same[0], []).append(name)
        else:
            yield text
    for other, names in repeated.items():
        yield f"As in {_link(other)}: {_names(names)}."


def _blocking(text: str) -> str:
    """Return a text about an asyncio class as it would be about the blocking one."""
    text = re.sub(r"Async|async ", "", " ".join(text.split()).replace("an `async", "a `async"))
    return text.replace("by tasks", "by threads")


def _additions(text: str, twin_text: str) -> str:
    """Return the sentences of a docstring that the blocking twin's docstring lacks."""
    sentences = re.split(r"(?<=\.)\s+", " ".join(text.split()))
    return " ".join(one for one in sentences if _blocking(one) not in _blocking(twin_text))


def _differences(kind: type, twin: type) -> Iterator[str]:
    """Yield what an asyncio class adds to its blocking twin, whose methods it must all have."""
    after_summary = re.sub(r"^.*?\.(\s|$)", "", _prose(_node_of(kind)))
    added = _additions(after_summary, _prose(_node_of(twin)))
    yield f"The asyncio form of {_link(twin)}. {added}".strip()
    shown = _methods_of(twin)
    assert shown.keys() <= _methods_of(kind).keys(), kind
    uses: dict[str, list[str]] = {"await": [], "async for": []}
    for name, (owner, node) in _methods_of(kind).items():
        if name == "__init__":
            continue
        signature = _signature(name, owner, node)
        is_async = isinstance(node, ast.AsyncFunctionDef)
        if is_async and name in shown and ast.dump(shown[name][1].args) == ast.dump(node.args):
            uses["async for" if "Generator" in signature else "await"].append(name)
        elif name not in shown or _blocking(signature) != _blocking(_signature(name, *shown[name])):
            yield _method(kind, name)
        elif added := _additions(_prose(node), _prose(shown[name][1])):
            yield f"**`{name}`**: {added}"
    if uses["await"] == [name for name in _methods_of(kind) if name != "__init__"]:
        yield "Use `await` with every method."
    else:
        yield " ".join(f"Use `{use}` with {_names(names)}." for use, names in uses.items() if names)


def _describe(kind: type, public: list[type], earlier: list[type]) -> Iterator[str]:
    yield f"### {kind.__name__}"
    if twin := next((one for one in public if "Async" + one.__name__ == kind.__name__), None):
        constructors = (_constructor(one, public) for one in (kind, twin))
        assert len(set(map(_blocking, constructors))) == 1, kind
        yield from _differences(kind, twin)
        return
    if issubclass(kind, Exception):
        yield f"Subclass of {' and '.join(f'`{base.__name__}`' for base in kind.__bases__)}."
    yield _prose(_node_of(kind))
    yield "\n".join(_fields(kind))
    yield _constructor(kind, public)
    yield from _methods(kind, earlier)


def _position(kind: type) -> tuple[str, int, bool]:
    """Order classes as in their source, except that an asyncio class follows its blocking twin."""
    node = _source_of(kind.__module__)[1].get(kind.__name__.removeprefix("Async"), _node_of(kind))
    return kind.__module__, node.lineno, kind.__name__.startswith("Async")


def generate() -> str:
    """Return the text of the page."""
    public = public_classes()
    left = sorted(public, key=_position)
    rows = (
        f"| {_names([*names])} | {_alternatives(kind)} |" for kind, names in USUAL_TYPES.items()
    )
    parts = [INTRODUCTION.format(usual_types="\n".join(rows)).strip()]
    earlier: list[type] = []
    for title, prefixes in SECTIONS.items():
        parts.append(f"## {title}")
        for prefix in prefixes:
            for kind in [one for one in left if one.__module__.startswith(f"etcdpy.{prefix}")]:
                left.remove(kind)
                parts += filter(None, _describe(kind, public, earlier))
                earlier.append(kind)
    assert not left, f"add the modules of {left} to SECTIONS"
    return "\n\n".join(parts) + "\n"


if __name__ == "__main__":
    PAGE.write_text(generate())
