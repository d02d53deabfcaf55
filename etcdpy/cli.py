"""The `etcdpy` command: from words to a running member, and from a refusal to one line.

Exit codes and streams are etcd's: 2 for a command line that can't be read (the reason and the
usage on stderr), 1 for settings or a disk that can't be used (one log line), 0 for `--help` and
`--version`.  No input, signal or closed pipe ends in a traceback.  What a plain member has no use
for is loaded where it is called.
Source: spec/v2/config.md section 1, spec/v2/cluster.md sections 1, 6 and 11.
"""

import logging
import os
import platform
import socket
import sys
from collections.abc import Mapping, Sequence
from importlib import import_module
from itertools import groupby

from etcdpy import __version__
from etcdpy.base import logs, system
from etcdpy.base.errors import ConfigError, FatalError, StartFailedError
from etcdpy.base.reported_version import ReportedVersion
from etcdpy.run import log_outputs, member_process, restore_command
from etcdpy.settings import sources
from etcdpy.settings.config import FIELDS, Config
from etcdpy.settings.flags.ignored import WITHOUT_EFFECT
from etcdpy.settings.flags.monitoring import MonitoringSettings
from etcdpy.settings.flags.rotation import parse_rotation
from etcdpy.settings.kinds import Setting, flag_to_env
from etcdpy.settings.renamed import NEW_NAMES
from etcdpy.startup.discovery import DiscoveryError, explain

log = logging.getLogger("etcdpy.etcdmain")

#: The modules of commands with flags of their own, by their first word.
SUBCOMMANDS = {"gateway": "etcdpy.run.gateway", "grpc-proxy": "etcdpy.run.grpc_proxy_command"}

USAGE = """Usage:

  etcdpy [flags]
    Run a member.

  etcdpy --config-file FILE
    Run a member with the settings of a YAML file; other flags and ETCD_* variables are ignored.

  etcdpy gateway start [flags]
    Pass TCP connections on to the members of a cluster; `etcdpy gateway start -h` has its flags.

  etcdpy grpc-proxy start [flags]
    Serve the v3 API out of the members of a cluster; `etcdpy grpc-proxy start -h` has its flags.

  etcdpy snapshot restore FILE [flags]
    Make a new member's data directory from a backup by `etcdctl snapshot save`.

  etcdpy --version
    Show the version.

  etcdpy -h | --help
    Show this and every flag.
"""

_ADVERTISE_HINT = (
    "When listening on specific address(es), this etcd process must advertise accessible url(s)"
    " to each connected client."
)


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command with `argv` (default: the process's); return the exit code."""
    _open_standard_streams()
    log_outputs.make_non_blocking(log_outputs.STDERR)
    logs.setup()
    return _run(sys.argv[1:] if argv is None else argv, os.environ)


def _open_standard_streams() -> None:
    """Put the null device where the caller has closed stdin, stdout or stderr.

    Otherwise the first files that are opened get their numbers, and what the C library has to say
    in the end lands in one of them.
    """
    for number in range(3):
        try:
            os.fstat(number)
        except OSError:
            os.open(os.devnull, os.O_RDWR)  # takes the lowest free number: this one
    for name in ("stdout", "stderr"):
        if getattr(sys, name) is None:
            setattr(sys, name, open(os.devnull, "w"))  # noqa: SIM115 - as long as the process


def _run(arguments: Sequence[str], environ: Mapping[str, str]) -> int:
    if arguments and arguments[0] in SUBCOMMANDS:
        code: int = import_module(SUBCOMMANDS[arguments[0]]).run(arguments[1:])
        return code
    try:
        backup, arguments = restore_command.split(arguments)
        line = sources.read_command_line(arguments)
    except sources.HelpWanted:
        print(USAGE, file=sys.stderr)
        return _show(render_flags())
    except sources.UsageError as refusal:
        print(f"{refusal}\n{USAGE}", file=sys.stderr)
        return refusal.exit_code
    try:
        if line.extra:
            raise ConfigError(f"'{line.extra[0]}' is not a valid flag")
        if line.values.get(sources.VERSION_FLAG):
            return _show("\n".join(version_lines(_find_reported_version(line, environ))))
        config = _load(line, environ)
    except ConfigError as refusal:
        return _refuse(refusal)
    return _start(config, backup)


def _show(text: str) -> int:
    """Print what was asked for; return the exit code, 1 when it could not be written."""
    try:
        print(text, flush=True)
    except OSError:
        # Nobody reads, or the disk behind stdout is full; what is still buffered would fail again
        # when the interpreter closes it.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1
    return 0


def _load(line: sources.CommandLine, environ: Mapping[str, str]) -> Config:
    """Return the settings from the file, if one is selected, else from flags and environment.

    Raises: ConfigError and its kinds.
    """
    flag = sources.CONFIG_FILE_FLAG
    path = str(line.values.get(flag) or sources.read_variable(flag_to_env(flag), environ))
    if path:
        log.info(
            'Loading server configuration from "%s". Other configuration command line flags and'
            " environment variables will be ignored if provided.",
            path,
        )
        values = import_module("etcdpy.settings.yaml_file").values_of_file(path)
    else:
        sources.read_environment(line, environ)
        values = sources.values_of_command_line(line)
    values = sources.advertise_default_host(values, find_default_host)
    # Refusals below this line already have the form that the operator asked for.
    if values.get("logger") == "zap":
        logs.setup("zap", log_format=values.get("log_format", "json"))
    config = Config(**values)
    level = "debug" if config.debug else config.log_level
    rotation = (
        parse_rotation(config.log_rotation_config_json) if config.enable_log_rotation else None
    )
    log_outputs.setup(
        config.logger,
        level,
        config.log_outputs,
        config.log_package_levels,
        rotation,
        log_format=config.log_format,
    )
    if not values.get("data_dir"):
        log.warning("no data-dir provided, using default data-dir ./%s", config.data_dir)
    return config


def _start(config: Config, backup: restore_command.Backup | None) -> int:
    """Run the member, or make one of a backup; return the exit code."""
    for text in version_lines(config.reported_version):
        log.info("%s", text)
    try:
        return member_process.run(config) if backup is None else restore_command.run(config, backup)
    except DiscoveryError as refusal:
        explain(refusal, url=config.discovery, name=config.name, data_dir=config.data_dir)
        return refusal.exit_code
    except (ConfigError, FatalError) as refusal:
        log.critical("%s", refusal)
        return refusal.exit_code if isinstance(refusal, ConfigError) else 1


def _refuse(refusal: ConfigError) -> int:
    """Say in one line why nothing was started; return the exit code."""
    match refusal:
        case sources.EnvironmentConflictError():
            sources.pkg_flags_log.critical("%s", refusal)
        case StartFailedError():
            log.critical("%s", refusal)
        case sources.UnloggedConfigError():
            print(refusal, file=sys.stderr)
        case _:
            log.error(
                "error verifying flags, %s. See 'etcd --help'.",
                refusal,
                extra=logs.fields("failed to verify flags", error=str(refusal)),
            )
            if str(refusal).startswith("--advertise-client-urls is required"):
                log.error(_ADVERTISE_HINT)
    return refusal.exit_code


def _find_reported_version(line: sources.CommandLine, environ: Mapping[str, str]) -> str:
    """Return the version for `--version`, without reading other settings.  Raises: ConfigError."""
    setting = vars(MonitoringSettings)["reported_version"]
    name = flag_to_env(setting.flag)
    text = line.values.get(setting.flag) or sources.read_variable(name, environ) or setting.default
    try:
        return ReportedVersion(str(text)).text
    except ValueError as error:
        raise ConfigError(f'invalid value "{text}" for {name}: {error}') from None


def version_lines(reported: str) -> list[str]:
    """Return etcd's four lines, which clients parse, then our own."""
    machine = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
    return [
        f"etcd Version: {reported}",
        "Git SHA: Not provided",
        f"Go Version: none ({platform.python_implementation()} {platform.python_version()})",
        f"Go OS/Arch: {platform.system().lower()}/{machine}",
        f"etcdpy Version: {__version__}{' (compiled)' if system.is_compiled() else ''}",
    ]


def render_flags() -> str:
    """Return the list of all flags, by section, with defaults and help."""
    lines: list[str] = []
    for section, rows in groupby(FIELDS, lambda row: row.section):
        lines += ["", f"{section}:", *map(_render_flag, rows)]
    lines += ["", "Names from etcd 3.6 on:"]
    lines += [f"  --{flag}\n    {row.help}" for flag, row in NEW_NAMES.items()]
    lines += ["", "Without effect, taken so that a unit file of etcd's works:"]
    lines += [f"  --{flag}\n    No effect: {row.help}." for flag, row in WITHOUT_EFFECT.items()]
    lines += ["", "Commands:", "  --config-file ''", "    Path to a YAML file with the settings."]
    lines += ["  --version 'false'", "    Show the version and exit."]
    return "\n".join(lines[1:])


def _render_flag(setting: Setting[object]) -> str:
    notes = ", ".join(note for note in (setting.unit, setting.bound) if note)
    text = f"  --{setting.flag} '{show_default(setting)}'\n    {setting.help}"
    return f"{text} ({notes})" if notes else text


def show_default(row: Setting[object]) -> str:
    """Return a setting's default as one would type it."""
    if isinstance(row.default, tuple):
        return ",".join(row.default)
    return str(row.default).lower() if isinstance(row.default, bool) else str(row.default)


def find_default_host() -> str | None:
    """Return this machine's IPv4 address on its default route, None if it has none.

    Connecting a datagram socket asks the routing table and sends nothing.
    """
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect(("203.0.113.1", 9))  # TEST-NET-3: never a neighbour
            return str(probe.getsockname()[0])
        except OSError:
            return None
