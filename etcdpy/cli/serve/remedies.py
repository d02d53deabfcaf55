"""The remedy for each common error of a start, which is shown in a line after the error.

The errors have etcd's texts, because scripts match them and users search for them. Those texts
never change, so a remedy is found by the text, whether a flag, a variable or a file caused it.
"""

import re
from collections.abc import Callable
from difflib import get_close_matches
from typing import Final

from etcdpy.server.settings.config import FIELDS, Config
from etcdpy.server.settings.definitions import flag_to_env
from etcdpy.server.settings.sources import suggest_flag

_URL_FORM: Final = "write a URL as http://HOST:PORT, such as http://127.0.0.1:2379"
_COMMANDS: Final = (
    *("backup", "gateway", "grpc-proxy", "help", "import", "init", "install", "play", "recover"),
    *("restore", "run", "salvage", "snapshot", "uninstall", "verify"),
)
#: The remedy for a word that is neither a flag nor a command, by the first pattern that matches.
_ARGUMENTS: Final = (
    ("(?i)^(true|false)$", "a boolean flag takes its value after an equals sign: --FLAG={}"),
    (r"\.(ya?ml|conf|json)$", "to read the settings from that file, run: etcdpy --config-file {}"),
    (
        "^(get|put|set|del|rm|ls|watch|member|endpoint)$",
        "etcdpy is the server; its client is etcdctl, which comes with it: etcdctl --help",
    ),
    ("^version$", "did you mean --version?"),
    ("://", "separate the items of a list with commas, without spaces"),
    ("", "a member starts with flags alone; 'etcdpy --help' lists them, and the commands"),
)


def _for_unknown_flag(name: str) -> str:
    return suggest_flag(name, lambda flag: f"--{flag}")


def _for_argument(word: str) -> str:
    if word in _COMMANDS:
        return f"a command comes before its flags: etcdpy {word} [flags]"
    if close := get_close_matches(word, _COMMANDS, n=1, cutoff=0.75):
        return f"did you mean 'etcdpy {close[0]}'?"
    return next(text for pattern, text in _ARGUMENTS if re.search(pattern, word)).format(word)


def _for_value(name: str) -> str:
    row = next((row for row in FIELDS if name in (f"-{row.flag}", flag_to_env(row.flag))), None)
    if row is None:
        return ""
    kind = row.value_type.name.replace("`", "")
    if kind == "number":
        of_unit = f" of {row.unit}" if row.unit else ""
        kind = f"a whole number{of_unit}, without a suffix"
    elif kind == "boolean":
        kind = "true or false"
    elif kind == "duration":
        kind = "a duration with a unit, such as 5s"
    elif " or " not in kind:
        return ""
    return f"--{row.flag} takes {kind}"


#: The first pattern that occurs in an error applies. A function gets the pattern's group.
_REMEDIES: Final[tuple[tuple[str, str | Callable[[str], str]], ...]] = (
    (r"^flag provided but not defined: -(.*)$", _for_unknown_flag),
    (r"^'(.*)' is not a valid flag", _for_argument),
    (
        "error setting up initial cluster",
        "list the members as NAME=http://HOST:PEER_PORT, separated by commas",
    ),
    ("first path segment in URL|URL scheme must be|URL address does not have the form", _URL_FORM),
    ("URL must not contain a path", "end the URL after its port, without a slash"),
    (
        "expected IP in URL for binding",
        "listen on an IP address of this machine, or on 0.0.0.0 for all of them; a host name"
        " belongs in --advertise-client-urls or --initial-advertise-peer-urls",
    ),
    (
        "^--advertise-client-urls is required",
        "add --advertise-client-urls with the URL that clients use; it is the listen URL, unless"
        " that has 0.0.0.0",
    ),
    (
        "couldn't find local name",
        "set --name to one of the names in --initial-cluster, or add NAME=PEER_URL there",
    ),
    (
        r"has default=http://localhost:2380 but missing from --initial-advertise-peer-urls=(\S+)",
        "set --initial-cluster to default={}, or set --name, from which it is then derived".format,
    ),
    (
        "but missing from --initial-",
        "give this member the same peer URL in --initial-cluster and --initial-advertise-peer-urls",
    ),
    (
        "bind: cannot assign requested address",
        "listen on an IP address of this machine, or on 0.0.0.0 for all of them",
    ),
    ("^unknown level ", "--log-level takes debug, info, warn, error, panic or fatal"),
    ("error parsing CompactionRetention", "give hours, such as 24h, or a number of revisions"),
    (r"^listen tcp .*bind: permission denied", "choose a port above 1023"),
    (r'^invalid (?:boolean )?value ".*" for (?:flag )?(\S+): ', _for_value),
)


def find_remedy(error: str, config: Config | None = None) -> str:
    """Return what to do about an error, or "" if the error says all that is known."""
    port_match = re.match(r"listen tcp .*:(\d+): bind: address already in use", error)
    if config and port_match:
        return _for_taken_port(port_match[1], config)
    if config and not config.initial_cluster and "initial" in error:
        return ""  # the members come from discovery, and not from --initial-cluster
    for pattern, remedy in _REMEDIES:
        if match := re.search(pattern, error):
            return remedy if isinstance(remedy, str) else remedy(match[1])
    return ""


def _for_taken_port(port: str, config: Config) -> str:
    kinds = {
        "--listen-peer-urls (in a cluster, also in the advertised URL)": config.listen_peer_urls,
        "--listen-client-urls and --advertise-client-urls": config.client_urls,
        "--listen-metrics-urls": config.listen_metrics_urls,
    }
    users = [flags for flags, urls in kinds.items() if any(u.endswith(f":{port}") for u in urls)]
    if len(users) > 1:
        return f"peers, clients and metrics cannot share port {port}: change {users[0]}"
    return (
        f"another process, perhaps etcd or etcdpy, has port {port}: stop it ('ss -ltnp' names it),"
        f" or choose another port with {users[0] if users else 'the listen URLs'}"
    )
