"""From what the operator wrote to settings: the command line and the environment.

A file selected by `--config-file` (or ETCD_CONFIG_FILE) is used alone, and `yaml_file` reads it;
otherwise flags and environment are, and a setting given in both is refused.  The command line is
read by a parser of our own and not by argparse: Go's `flag` takes `-name` and `--name` alike, gives
a boolean its value only after `=`, takes a word that begins with `-` as a value, and stops at the
first word that is no flag; argparse can be bent to some of that, not to all, and its refusals read
otherwise.
Source: spec/v2/config.md sections 1 and 3.
"""

import logging
import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from etcdpy.base.errors import ConfigError
from etcdpy.base.flag_syntax import FlagError, UnknownFlagError, parse_goflags
from etcdpy.base.gotext import go_quote
from etcdpy.settings.config import FIELDS, host_port
from etcdpy.settings.flags.discovery import SECRET_FLAGS, redact
from etcdpy.settings.flags.gates import GATE_LIST
from etcdpy.settings.flags.ignored import (
    WITHOUT_EFFECT,
    check_unused,
    explain_old,
    warn_no_effect,
)
from etcdpy.settings.flags.member import DEFAULT_CLIENT_URL, DEFAULT_PEER_URL
from etcdpy.settings.flags.proxy import OFF
from etcdpy.settings.kinds import BOOLEAN, TEXT, URLS, Kind, flag_to_env
from etcdpy.settings.renamed import GATES_FLAG, NEW_NAMES, resolve

HELP = frozenset({"h", "help"})
VERSION_FLAG = "version"
CONFIG_FILE_FLAG = "config-file"
#: Flags of etcd 0.4 and of its tests: read like booleans, warned of, and without effect.
IGNORED_FLAGS = (
    "cluster-active-size",
    "cluster-remove-delay",
    "cluster-sync-interval",
    "config",
    "force",
    "max-result-buffer",
    "max-retry-attempts",
    "peer-election-timeout",
    "peer-heartbeat-interval",
    "retry-interval",
    "snapshot",
    "test.coverprofile",
    "test.outputdir",
    "v",
    "vv",
)

pkg_flags_log = logging.getLogger("etcdpy.pkg.flags")
log = logging.getLogger("etcdpy.etcdmain")

_BY_FLAG = {row.flag: row for row in FIELDS}
_KINDS: dict[str, Kind[object]] = {
    **{flag: row.kind for flag, row in (_BY_FLAG | WITHOUT_EFFECT | NEW_NAMES).items()},
    **dict.fromkeys(IGNORED_FLAGS, Kind("ignored", "bool", str)),
    VERSION_FLAG: BOOLEAN,
    CONFIG_FILE_FLAG: TEXT,
}


class UsageError(ConfigError):
    """The command line could not be read: ends as the message, the usage and exit code 2."""

    def __init__(self, message: str) -> None:
        super().__init__(message, exit_code=2)


class EnvironmentConflictError(ConfigError):
    """A setting stands on the command line and in the environment: which one is meant?"""


class UnloggedConfigError(ConfigError):
    """A file has a value that can't be read; etcd says it without its log's form."""


class HelpWanted(Exception):
    """`-h` or `--help` stood on the command line before anything that is wrong."""


@dataclass(slots=True)
class CommandLine:
    """What flags (and then the environment) gave: parsed values by flag name."""

    values: dict[str, object] = field(default_factory=dict)
    given: set[str] = field(default_factory=set)  # also those that were given empty
    extra: list[str] = field(default_factory=list)  # from the first word that is no flag

    def put(self, flag: str, text: str) -> None:
        """Parse and keep one value.  Raises: ValueError with the reason."""
        kind = _KINDS[flag]
        if flag in IGNORED_FLAGS:
            pkg_flags_log.warning('flag "-%s" is no longer supported - ignoring.', flag)
        elif flag == GATES_FLAG:  # a repeated flag adds to the gates before it
            earlier = self.values.get(flag, ())
            assert isinstance(earlier, tuple)
            self.values[flag] = earlier + GATE_LIST.parse(text)
        elif not (kind is URLS and text == ""):  # an empty list leaves the default
            self.values[flag] = kind.parse(text)
        if flag in WITHOUT_EFFECT and flag not in self.given:
            warn_no_effect(f"--{flag}", flag)
        self.given.add(flag)


def read_command_line(arguments: Sequence[str]) -> CommandLine:
    """Read the command line.

    Raises: UsageError at the first flag that is wrong; HelpWanted.
    """
    line = CommandLine()
    is_boolean = {flag: kind.yaml_type == "bool" for flag, kind in _KINDS.items()}
    try:
        line.extra = parse_goflags(arguments, is_boolean, line.put)
    except UnknownFlagError as error:
        if error.name in HELP:
            raise HelpWanted from None
        hint = explain_old(error.name)
        raise UsageError(f"{error}\n-{error.name}: {hint}" if hint else str(error)) from None
    except FlagError as error:
        raise UsageError(str(error)) from None
    return line


def read_environment(line: CommandLine, environ: Mapping[str, str]) -> None:
    """Add to `line` what the environment sets, and say what was used and what was not.

    Raises: EnvironmentConflictError; ConfigError for a value that can't be read.
    """
    on_line = {flag_to_env(flag) for flag in line.given}
    used, refusal = set(), None
    for flag in sorted(_KINDS):
        env = flag_to_env(flag)
        text = read_variable(env, environ)
        if not text or env in on_line:
            continue
        used.add(env)
        if flag == VERSION_FLAG:  # images and install scripts name a release by it
            pkg_flags_log.warning("cannot set special environment variable %s=%s", env, text)
            continue
        try:
            line.put(flag, text)
        except ValueError as reason:
            refusal = ConfigError(f"invalid value {go_quote(text)} for {env}: {reason}")
        else:
            shown = redact(flag, text)
            pkg_flags_log.info("recognized and used environment variable %s=%s", env, shown)
    for env in (env for env in environ if env not in used):
        if env in on_line:
            raise EnvironmentConflictError(
                f'conflicting environment variable "{env}" is shadowed by corresponding'
                " command-line flag (either unset environment variable or disable flag)"
            )
        if env.startswith("ETCD_"):
            hint = explain_old(env.removeprefix("ETCD_").lower().replace("_", "-"))
            shown = f"{environ[env]}; {hint}" if hint else environ[env]
            pkg_flags_log.warning("unrecognized environment variable %s=%s", env, shown)
    if refusal:
        raise refusal


def read_variable(env: str, environ: Mapping[str, str]) -> str:
    """Return a variable's value, without blanks and quotes that stand around it.

    Docker's `--env-file` takes them as a part of the value, and Windows' line ends too.  What is
    already in use under such a name keeps it.
    """
    text = environ.get(env, "")
    value = text.strip()
    if len(value) > 1 and value[0] == value[-1] and value[0] in "'\"":
        value = value[1:-1]
    if env in map(flag_to_env, SECRET_FLAGS):  # a password may begin or end with anything
        return text
    if value == text or os.path.exists(text) or os.path.exists(f"{text}.etcd"):
        return text
    pkg_flags_log.warning("%s=%s is read without what stands around it: %s", env, text, value)
    return value


def settings_by_name(by_flag: Mapping[str, object]) -> dict[str, object]:
    """Return the values that have an effect, by field name.

    Raises: ConfigError for what etcd refuses of flags without effect, and for a setting that is
        given under two names.
    """
    resolved = resolve(by_flag)
    check_unused(resolved)
    if resolved.get("pre-vote") is False:
        log.warning('"--pre-vote=false" has no effect: every election begins with a pre-vote')
    return {_BY_FLAG[flag].name: value for flag, value in resolved.items() if flag in _BY_FLAG}


def values_of_command_line(line: CommandLine) -> dict[str, object]:
    """Return settings by field name from flags and environment.  Raises: ConfigError."""
    values = settings_by_name(line.values)
    # Who may become a proxy advertises nothing then.
    falls_back = values.get("discovery") and values.get("discovery_fallback") != "exit"
    may_be_proxy = values.get("proxy", OFF) != OFF or falls_back
    is_missing = "listen-client-urls" in line.given and "advertise-client-urls" not in line.given
    if is_missing and not may_be_proxy:
        values["advertise_client_urls"] = ()  # Config refuses that
    return values


def advertise_default_host(
    values: dict[str, Any], find_host: Callable[[], str | None]
) -> dict[str, Any]:
    """Return `values`, with this machine's address where `0.0.0.0` would have been advertised."""
    ports = {}
    for listen, advertise, default in (
        ("listen_peer_urls", "initial_advertise_peer_urls", DEFAULT_PEER_URL),
        ("listen_client_urls", "advertise_client_urls", DEFAULT_CLIENT_URL),
    ):
        url = values.get(listen, (default,))[0]
        is_wildcard = url.startswith(("http://0.0.0.0:", "https://0.0.0.0:"))
        if is_wildcard and values.get(advertise, (default,)) == (default,):
            ports[advertise] = host_port(url).port
    host = find_host() if ports else None
    if host is None:
        return values
    log.info('advertising using detected default host "%s"', host)
    return values | {name: (f"http://{host}:{port}",) for name, port in ports.items()}
