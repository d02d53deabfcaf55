"""`cluster.env`: the settings that all machines share, and that replace the generated ones."""

import re
from collections.abc import Iterable, Iterator, Mapping
from difflib import get_close_matches
from pathlib import Path
from typing import Any, Final, NamedTuple

from etcdpy.base.errors import ConfigError
from etcdpy.cli.init import templates, variables
from etcdpy.cli.init.backup_directory import find_backup_directory
from etcdpy.cli.init.files import GENERATED, read_generated, read_text
from etcdpy.cli.init.machine_folder import read_settings
from etcdpy.cli.init.plan import Plan
from etcdpy.server.settings import sources
from etcdpy.server.settings.config import Config
from etcdpy.server.settings.definitions import flag_to_env

SHARED: Final = "cluster.env"
_HEADER: Final = """\
# The settings of all machines. Each variable is a flag: ETCD_SNAPSHOT_COUNT is --snapshot-count.
# A line replaces what etcdpy init would write, and an empty value leaves that line out.
# After a change, run etcdpy init on this folder again.
"""
#: Only for a new cluster, because the members of an existing one would need a restart.
_NEW_CLUSTER: Final = """
# A peer may connect from any of its machine's addresses. Its certificate and the token prove it.
ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION=true
"""
FLAGS: Final = {flag_to_env(flag): flag for flag in sources.VALUE_TYPES}
#: boto3 expands variables in these paths.
_EXPANDED: Final = ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE")
_KNOWN: Final = (
    *FLAGS,
    *("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_PROFILE"),
    *("AWS_REGION", "AWS_DEFAULT_REGION", "AWS_ENDPOINT_URL", "AWS_CA_BUNDLE"),
    "AWS_CREDENTIAL_FILE",
    *_EXPANDED,
)
_QUOTE: Final = "[\"'\u2018-\u201f\u00ab\u00bb]"
#: The syntax of a shell, or a typing mistake, that would become a part of an unquoted value.
_STRAY: Final = rf'^=|"|\\ |(;|{_QUOTE})$'
#: These name one machine.
_IDENTITY: Final = re.compile(r"ETCD_(NAME|(INITIAL_)?ADVERTISE_\w+_URLS)")
#: These decide who may use a member. One member with a root password enables it for all.
ACCESS: Final = (
    "ETCD_ROOT_PASSWORD_FILE",
    "ETCD_CLIENT_CERT_AUTH",
    "ETCD_TRUSTED_CA_FILE",
    "ETCD_CLIENT_CRL_FILE",
    "ETCD_CLIENT_CERT_ALLOWED_HOSTNAME",
    "ETCD_AUTH_TOKEN",
    "ETCD_ENABLE_V2",
)
_BACKUP_URL: Final = "ETCD_BACKUP_URL"
_BACKUP_KEY: Final = "ETCD_BACKUP_KEY_FILE"
#: These follow from the machines or from another setting.
_DERIVED: Final = ("ETCD_JOIN", "ETCD_CLUSTER_SIZE", _BACKUP_KEY)


class Shared(NamedTuple):
    """The text of the file, and what the operator must know about it."""

    text: str
    notes: list[str]


class _Machine(NamedTuple):
    """A machine's `etcdpy.env` as it was last generated, and as it is now."""

    last: str
    current: str


def prepare(folder: Path, plan: Plan, old: Plan, flags: Mapping[str, str]) -> Shared:
    """Return the shared settings, with the edits that all machines have. This writes nothing.

    `flags` are the variables that the command line has set. They replace the file's own lines.
    Raises: ConfigError if a member would reject its settings, or a new one's access is in doubt.
    """
    path = folder / SHARED
    text = read_text(path) if path.exists() else _HEADER + _NEW_CLUSTER * (not old.has_secrets)
    notes = [*_check_lines(path, text)]
    machines = _read_machines(folder, [*dict.fromkeys([*old.machines, *plan.machines])])
    existing = [variables.parse(machine.current) for machine in machines.values()]
    if edits := _find_common_edits(machines, old, variables.parse_as_written(text)):
        if edits.get(_BACKUP_URL) and not any(own.get(_BACKUP_KEY) for own in existing):
            edits[_BACKUP_KEY] = ""  # a key would not fit the existing backup
        text = variables.assign_as_written(text, edits)
        lines = [variables.render_for_display(*edit) for edit in edits.items()]
        notes.append(
            "\n  ".join([f"All machines have these edits, so {path} has them now:", *lines])
        )
    text = _apply_flags(text, flags)
    shared = variables.parse_as_written(text)
    settings_by_address = {}
    for address in dict.fromkeys([*plan.machines, *machines]):
        settings_text = templates.render_settings(plan, address, shared)
        if address in machines:
            settings_text = variables.merge(*machines[address], settings_text)[0]
        settings_by_address[address] = variables.parse(settings_text)
    for address in plan.machines:
        place = f"{path} or {folder / address}/etcdpy.env"
        notes += [
            f"Warning: {warning}"
            for warning in validate(settings_by_address[address], place, existing)
        ]
    if lost := _find_lost_lines(machines, old, shared):
        problem = f"{path} no longer sets {', '.join(lost)}"
        if {*lost} & {*ACCESS} and {*plan.machines} - {*old.machines}:
            raise ConfigError(
                f"{problem}, so a new machine would get other access rules than the running ones."
                " Put that back, or first run this without a new address, and then the loop"
            )
        notes.append(f"Warning: {problem}, so the machines return to the default.")
    if disputed := _find_disputes(
        {address: settings_by_address[address] for address in machines}, shared
    ):
        choice = f"write the right value of each into {path}, or an empty one to leave it out"
        problem = f"machines disagree about who may connect: {'; '.join(disputed)}"
        if any(address not in machines for address in plan.machines):
            raise ConfigError(f"the {problem}. Before a new machine gets its settings, {choice}")
        notes.append(f"The {problem}.\nFor the next machine, {choice}.")
    if shared.get("ETCD_ENABLE_V2") == "":
        notes.append("v2 is on by default. To turn it off, write ETCD_ENABLE_V2=false.")
    has_own_ca = shared.get("ETCD_TRUSTED_CA_FILE") == f"{templates.SECRETS}/ca.pem"
    if has_own_ca and not plan.requires_client_certificates:
        notes.append(
            "The login files have no client certificate unless you add --client-cert-auth."
        )
    return Shared(text, notes)


def _apply_flags(text: str, flags: Mapping[str, str]) -> str:
    shared = variables.parse_as_written(text)
    changes: dict[str, str | None] = {name: flags[name] for name in shared if name in flags}
    url = changes.get(_BACKUP_URL)
    if url and url != shared[_BACKUP_URL] and shared.get(_BACKUP_KEY) == "":
        changes[_BACKUP_KEY] = None  # a new backup is encrypted
    return variables.assign_as_written(text, changes)


def _check_lines(path: Path, text: str) -> Iterator[str]:
    """Reject what systemd or the member would pass over, since it may be a protection.

    Yield a warning for a line that only looks like a mistake, since a cluster may run with it.
    """
    for number, line in enumerate(text.split("\n"), 1):
        if line.strip()[:1] in ("", "#", ";"):
            continue
        name, value = next(iter(variables.parse_as_written(line).items()), ("", ""))
        if not name:
            problem = "write it as NAME=VALUE, without export and without spaces around the ="
        elif _IDENTITY.fullmatch(name):
            problem = f"{name} differs between machines, so set it in a machine's etcdpy.env"
        elif name == sources.ROOT_PASSWORD:
            problem = f"{name} has no effect; the password is in {path.with_name('root-password')}"
        elif _is_mistyped(name):
            hint = sources.suggest_flag(name.upper().removeprefix("ETCD_"), flag_to_env)
            problem = "; ".join(filter(None, [f"{name} is not a setting", hint]))
        elif not (problem := _find_misreading(name, line.partition("=")[2].rstrip(" \t"))):
            if similar := _find_similar(name):
                yield f"Warning: {path}, line {number}: did you mean {similar} instead of {name}?"
            continue
        elif not _is_surely_misread(line, name, value):
            yield f"Warning: {path}, line {number}: {problem}."
            continue
        raise ConfigError(f"{path}, line {number}: {problem}")


def _find_misreading(name: str, text: str) -> str:
    """Return why the text after the = would not mean what it seems to, or ""."""
    if not text.expandtabs().isprintable():
        return "it has an invisible character, or is not UTF-8; type it again"
    value = text.lstrip()
    is_secret = re.search("SECRET|PASSWORD$|_PROXY$", name.upper())  # it may have any punctuation
    if not re.fullmatch(r"""'[^']*'|"(\\.|[^"\\])*["]""", value):
        if re.search(r"\s(#|;|//)", text) or (value.startswith("#") and not is_secret):
            return "the comment would be a part of the value, so put it on its own line"
        if value.endswith("\\"):
            return "the backslash would make the next line a part of the value, so remove it"
        if re.search(r"(\s|ETCD_|AWS_)[A-Z_\d]+=", value):
            return "put each setting on its own line"
        if re.match(_QUOTE, value) or (re.search(_STRAY, value) and not is_secret):
            return "put one pair of plain quotes around the whole value, and nothing outside them"
    expansion = r'^"?(\$[A-Z_\d]+|\$[{(].*|`.*`)"?$' if is_secret else r'\$[A-Za-z_{(]|`|^"?~/'
    is_meant = value.startswith("'") or name in _EXPANDED
    problem = "$, ` and ~ are not expanded; write the result, or use single quotes to keep them"
    return problem if not is_meant and re.search(expansion, re.sub(r"\\.", "-", value)) else ""


def _is_surely_misread(line: str, name: str, value: str) -> bool:
    has_comment = re.search(r"\s#", line) and not re.search(r"""=["']""", line)
    # Such a backup would go to a relative path, which the machines do not share.
    loses_backup = name == _BACKUP_URL and re.match(rf"{_QUOTE}|[$`=#]", value)
    return bool(has_comment or loses_backup or line.endswith("\\"))


def _find_similar(name: str) -> str:
    is_known = name in _KNOWN or name.startswith(("AWS_ENDPOINT_URL_", "ETCDPY_"))
    return "" if is_known else "".join(get_close_matches(name.upper(), _KNOWN, 1, 0.85))


def _is_mistyped(name: str) -> bool:
    upper = name.upper()
    return name not in FLAGS and (upper.startswith("ETCD_") or f"ETCD_{upper}" in FLAGS)


def _read_machines(folder: Path, addresses: list[str]) -> dict[str, _Machine]:
    machines = {}
    for address in addresses:
        last, current = (
            folder / address / subfolder / "etcdpy.env" for subfolder in (GENERATED, "")
        )
        if current.exists() and last.exists():
            read_settings(folder / address)  # an empty file is no edit
            machines[address] = _Machine(read_generated(last), read_text(current))
    return machines


def _find_common_edits(
    machines: Mapping[str, _Machine], plan: Plan, shared: Mapping[str, str]
) -> dict[str, str]:
    """Return what was changed alike for all machines, unless the shared file has changed it too."""
    edits_of_machines = []
    for address, machine in machines.items():
        last, current = map(variables.parse, machine)
        new = variables.parse(templates.render_settings(plan, address, shared))
        edits_of_machines.append(
            {
                (name, current.get(name, ""))
                for name in last | current
                if current.get(name, "") != last.get(name, "") == new.get(name, "")
                # What a single machine listens on, or names after itself, may be only its own.
                and (len(machines) > 1 or not name.startswith("ETCD_LISTEN_"))
                and not re.search(rf"(?<![\w.]){re.escape(address)}(?!\w)", current.get(name, ""))
            }
        )
    return {
        name: value
        for name, value in sorted(set.intersection(*edits_of_machines) if edits_of_machines else ())
        if not (_IDENTITY.fullmatch(name) or _is_mistyped(name) or name == "ETCD_JOIN")
        and "\n" not in value  # the shared file has no place for a second line
    }


def _find_lost_lines(
    machines: Mapping[str, _Machine], plan: Plan, shared: Mapping[str, str]
) -> list[str]:
    """Return the variables that the shared file set in the last run, and now lacks."""
    names: set[str] = set()
    for address in machines.keys() & plan.machines:
        new = templates.render_settings(plan, address, shared)
        names.update(variables.compare(machines[address].last, new))
    return sorted(names - {*shared, *_DERIVED})


def _find_disputes(
    settings: Mapping[str, Mapping[str, str]], shared: Mapping[str, str]
) -> list[str]:
    disputes = []
    for name in ACCESS:
        values = {address: own.get(name) or "unset" for address, own in settings.items()}
        if name not in shared and len({*values.values()}) > 1:
            disputes.append(f"{name} is " + ", ".join(f"{v} on {k}" for k, v in values.items()))
    return disputes


def validate(
    settings: Mapping[str, str], place: str, accepted: Iterable[Mapping[str, str]]
) -> list[str]:
    """Apply the member's own rules, which read no files, and return warnings.

    Raises: ConfigError, unless one of the `accepted` settings has the same problem. A drop-in of
    the unit may complete those.
    """
    if not (problem := _find_problem(settings)):
        return []
    message = f"a member would not start: {problem}; correct {place}"
    if problem not in map(_find_problem, accepted):
        raise ConfigError(message)
    return [f"{message}."]


def _find_problem(settings: Mapping[str, str]) -> str:
    if settings.get("ETCD_CONFIG_FILE"):
        return ""
    line = sources.CommandLine()
    try:
        known = {name: value for name, value in settings.items() if name in FLAGS}
        sources.read_environment(line, known, logs_used=False)
        values: dict[str, Any] = sources.values_of_command_line(line)
        Config(**values)
        find_backup_directory(settings.get(_BACKUP_URL, ""))
    except ConfigError as error:
        return str(error)
    return ""
