"""Maps the handler names in the command tables to functions.

Each module is imported only when one of its commands runs, which keeps start-up fast. The imports
are spelled out so that mypy and the layer check see them.
"""

from collections.abc import Callable
from types import ModuleType

from etcdpy.cli.etcdctl.invocation import Invocation

#: Runs a command and returns its exit code, or None for success.
Handler = Callable[[Invocation], int | None]


def load_handler(name: str) -> Handler:
    """Return the handler with a name such as `kv.keys.get`."""
    family, module, function = name.split(".")
    handler: Handler = getattr(_FAMILIES[family](module), function)
    return handler


def _auth(name: str) -> ModuleType:
    if name == "roles":
        from etcdpy.cli.etcdctl.commands.auth import roles

        return roles
    if name == "users":
        from etcdpy.cli.etcdctl.commands.auth import users

        return users
    raise KeyError(name)


def _browse(name: str) -> ModuleType:
    if name == "diff":
        from etcdpy.cli.etcdctl.commands.browse import diff

        return diff
    if name == "disk_usage":
        from etcdpy.cli.etcdctl.commands.browse import disk_usage

        return disk_usage
    if name == "history":
        from etcdpy.cli.etcdctl.commands.browse import history

        return history
    if name == "listing":
        from etcdpy.cli.etcdctl.commands.browse import listing

        return listing
    raise KeyError(name)


def _cluster(name: str) -> ModuleType:
    if name == "check":
        from etcdpy.cli.etcdctl.commands.cluster import check

        return check
    if name == "downgrade":
        from etcdpy.cli.etcdctl.commands.cluster import downgrade

        return downgrade
    if name == "endpoint":
        from etcdpy.cli.etcdctl.commands.cluster import endpoint

        return endpoint
    if name == "maintenance":
        from etcdpy.cli.etcdctl.commands.cluster import maintenance

        return maintenance
    if name == "member":
        from etcdpy.cli.etcdctl.commands.cluster import member

        return member
    raise KeyError(name)


def _concurrency(name: str) -> ModuleType:
    if name == "lease":
        from etcdpy.cli.etcdctl.commands.concurrency import lease

        return lease
    if name == "lock":
        from etcdpy.cli.etcdctl.commands.concurrency import lock

        return lock
    raise KeyError(name)


def _copy_v2(name: str) -> ModuleType:
    if name == "command":
        from etcdpy.cli.etcdctl.commands.copy_v2 import command

        return command
    raise KeyError(name)


def _edit(name: str) -> ModuleType:
    if name == "editor":
        from etcdpy.cli.etcdctl.commands.edit import editor

        return editor
    if name == "import_export":
        from etcdpy.cli.etcdctl.commands.edit import import_export

        return import_export
    raise KeyError(name)


def _kv(name: str) -> ModuleType:
    if name == "keys":
        from etcdpy.cli.etcdctl.commands.kv import keys

        return keys
    if name == "mirror":
        from etcdpy.cli.etcdctl.commands.kv import mirror

        return mirror
    if name == "txn":
        from etcdpy.cli.etcdctl.commands.kv import txn

        return txn
    if name == "watch":
        from etcdpy.cli.etcdctl.commands.kv import watch

        return watch
    raise KeyError(name)


def _healing(name: str) -> ModuleType:
    if name == "resize":
        from etcdpy.cli.etcdctl.commands.healing import resize

        return resize
    if name == "status":
        from etcdpy.cli.etcdctl.commands.healing import status

        return status
    raise KeyError(name)


def _shell(name: str) -> ModuleType:
    if name == "candidates":
        from etcdpy.cli.etcdctl.commands.shell import candidates

        return candidates
    if name == "completion":
        from etcdpy.cli.etcdctl.commands.shell import completion

        return completion
    if name == "help":
        from etcdpy.cli.etcdctl.commands.shell import help

        return help
    if name == "version":
        from etcdpy.cli.etcdctl.commands.shell import version

        return version
    raise KeyError(name)


def _storage(name: str) -> ModuleType:
    if name == "snapshot":
        from etcdpy.cli.etcdctl.commands.storage import snapshot

        return snapshot
    if name == "snapshot_hash":
        from etcdpy.cli.etcdctl.commands.storage import snapshot_hash

        return snapshot_hash
    if name == "v2_store_check":
        from etcdpy.cli.etcdctl.commands.storage import v2_store_check

        return v2_store_check
    raise KeyError(name)


def _top(name: str) -> ModuleType:
    if name == "command":
        from etcdpy.cli.etcdctl.commands.top import command

        return command
    raise KeyError(name)


_FAMILIES = {
    "auth": _auth,
    "browse": _browse,
    "cluster": _cluster,
    "concurrency": _concurrency,
    "copy_v2": _copy_v2,
    "edit": _edit,
    "healing": _healing,
    "kv": _kv,
    "shell": _shell,
    "storage": _storage,
    "top": _top,
}
