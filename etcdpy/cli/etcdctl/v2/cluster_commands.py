"""Passes the commands that concern the cluster, and not its keys, to the v3 table.

v2's global flags and variables are translated, so that such a command reaches the same cluster with
the same login as the v2 commands around it.
"""

import os
from collections.abc import Sequence
from typing import Final

from etcdpy.base.go.flag_syntax import FlagError
from etcdpy.cli.common.flags import Options
from etcdpy.cli.etcdctl import etcdctl
from etcdpy.cli.etcdctl.parsing.command_table import find
from etcdpy.cli.etcdctl.v2.command_table import CLUSTER_COMMANDS, GLOBAL_FLAGS
from etcdpy.cli.etcdctl.v2.flags import parse

#: The v3 name of each global flag. Of several with one meaning, the first that is given counts.
#: v3 has no use for --no-sync, because it always keeps to the given endpoints.
_FLAGS: Final = {
    "ca-file": "cacert",
    "cert-file": "cert",
    "debug": "debug",
    "discovery-srv": "discovery-srv",
    "endpoints": "endpoints",
    "endpoint": "endpoints",
    "peers": "endpoints",
    "help": "help",
    "insecure-discovery": "insecure-discovery",
    "key-file": "key",
    "output": "write-out",
    "timeout": "dial-timeout",
    "total-timeout": "command-timeout",
    "username": "user",
}
#: The v3 variable for which each v2 variable is a fallback.
_VARIABLES: Final = {
    "ETCDCTL_CA_FILE": "ETCDCTL_CACERT",
    "ETCDCTL_CERT_FILE": "ETCDCTL_CERT",
    "ETCDCTL_ENDPOINT": "ETCDCTL_ENDPOINTS",
    "ETCDCTL_PEERS": "ETCDCTL_ENDPOINTS",
    "ETCDCTL_KEY_FILE": "ETCDCTL_KEY",
    "ETCDCTL_USERNAME": "ETCDCTL_USER",
}


def translate(words: Sequence[str]) -> list[str] | None:
    """Return the command line for `run`, or None if its command is not one for the cluster."""
    try:
        settings, rest = parse(words, GLOBAL_FLAGS)
    except FlagError:  # the flags before the command may be v3's
        command, _ = find(words)
        return list(words) if command.name.partition(" ")[0] in CLUSTER_COMMANDS else None
    names = rest[1:] if rest[:1] == ["help"] else rest
    if settings.is_on("version") or not names or names[0] not in CLUSTER_COMMANDS:
        return None
    return [*_translate_flags(settings), *rest]


def run(words: Sequence[str]) -> int:
    """Run a command line from `translate`, and return the exit code. Raises: CtlError."""
    for v2_name, v3_name in _VARIABLES.items():
        text = os.environ.pop(v2_name, "")  # v3 would warn of an unknown variable
        if text and not os.environ.get(v3_name):
            os.environ[v3_name] = text
    return etcdctl.run(words)


def _translate_flags(settings: Options) -> list[str]:
    texts = dict[str, str]()
    for v2_name, v3_name in _FLAGS.items():
        if v2_name in settings.given:
            texts.setdefault(v3_name, settings.flags[v2_name].show(settings.given[v2_name]))
    if ":" in texts.get("user", ""):
        texts["password"] = ""  # with ETCDCTL_PASSWORD, v3 would take both parts for the name
    return [f"--{name}={text}" for name, text in texts.items()]
