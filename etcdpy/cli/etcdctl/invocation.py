"""The context of a command handler: its arguments, flags, output and client.

As in etcd's etcdctl, environment variables and connection settings are read only when the handler
first needs a client or the output format. Errors in the arguments are therefore reported first.
Source: spec/v3/etcdctl3.md sections 2 to 5.
"""

import os
import sys
from functools import cached_property
from typing import Final

from etcdpy.base.go.durations import NS_PER_S
from etcdpy.base.go.flag_syntax import FlagError
from etcdpy.base.go.gojson.writer import quote
from etcdpy.base.variables import CLIENT_PASSWORD, find_leftover, read_client_password, show_unknown
from etcdpy.cli.common.flags import EMPTY, Options
from etcdpy.cli.etcdctl.client.connection import Client, SecurityConfig
from etcdpy.cli.etcdctl.errors import NO_CONNECTION, ArgumentsError, CtlError
from etcdpy.cli.etcdctl.output.formats import Output
from etcdpy.cli.etcdctl.parsing.command import Command
from etcdpy.cli.etcdctl.parsing.command_table import CONTEXT, GLOBAL_FLAGS, HELP
from etcdpy.client.core.balancer import CONNECT_TIMEOUT_S
from etcdpy.client.core.options import ChannelOptions
from etcdpy.http.grpc.client_connection import MESSAGE_BYTES_MAX
from etcdpy.http.grpc.keepalive import KeepaliveParams

#: The default of --max-request-bytes, as in etcd's Go client.
_REQUEST_BYTES_MAX: Final = 2 * 1024 * 1024
_VARIABLE: Final = "ETCDCTL_"
#: ETCDCTL_ variables that do not correspond to a global flag.
_OTHER_VARIABLES: Final = ("ETCDCTL_WATCH_KEY", "ETCDCTL_WATCH_RANGE_END")


class Invocation:
    """One run of a command. `words` is the command line without the command's name."""

    def __init__(
        self, command: Command, options: Options, arguments: list[str], words: list[str]
    ) -> None:
        self.command = command
        self.options = options
        self.arguments = arguments
        self.words = words
        self._clients: list[Client] = []
        self._context: dict[str, str] = {}  # the settings of the context in use, by flag

    @property
    def is_unreachable(self) -> bool:
        """Whether the command tried to connect and reached no server."""
        reached_states = {client.was_reached for client in self._clients}
        return False in reached_states and True not in reached_states

    def require_arguments(self, count_min: int, count_max: int, message: str) -> list[str]:
        """Return a read-only command's arguments. Raises: ArgumentsError(message).

        The other commands get only as many as their row in the table names.
        """
        if not count_min <= len(self.arguments) <= count_max:
            raise ArgumentsError(message)
        return self.arguments

    @cached_property
    def output(self) -> Output:
        """The writer for results. The first use applies the environment. Raises: CtlError."""
        self._read_variables()
        return Output(self.options.text("write-out"), is_hex=self.options.is_on("hex"))

    @property
    def timeout_s(self) -> float:
        """The value of `--command-timeout`, in seconds."""
        return self.options.number("command-timeout") / NS_PER_S

    @cached_property
    def security(self) -> SecurityConfig:
        """The TLS settings and credentials. Raises: CtlError."""
        options = self.options
        self._check_saved_login(self.endpoints)
        for name in ("cacert", "cert", "key"):
            if options.given.get(name) == "" and name in self._explicit_flags:
                raise ArgumentsError(f"empty string is passed to --{name} option")
        user = options.text("user")
        password = options.text("password")
        return SecurityConfig.of(
            cert=options.text("cert"),
            key=options.text("key"),
            cacert=options.text("cacert"),
            is_cleartext=options.is_on("insecure-transport"),
            skips_verification=options.is_on("insecure-skip-tls-verify"),
            user=user,
            password=password,
            token=options.text("auth-jwt-token"),
        )

    @cached_property
    def v2_login(self) -> tuple[str, str]:
        """The name and password of `--v2-user`, or else those of `--user`. Raises: CtlError."""
        user, colon, password = self.options.text("v2-user").partition(":")
        if not user:
            return self.security.user, self.security.password
        if not colon:
            from etcdpy.cli.etcdctl.output import prompts

            password = prompts.read_password("Password of the v2 user: ")
        return user, password

    @cached_property
    def channel_options(self) -> ChannelOptions:
        """The timeouts and message size limits of connections. Raises: CtlError."""
        number = self.options.number
        sent = number("max-request-bytes")
        received = number("max-recv-bytes")
        if 0 < received < sent:
            text = f"gRPC message recv limit ({received} bytes) must be greater than send limit"
            raise CtlError(f"{text} ({sent} bytes)", NO_CONNECTION)
        dial_timeout_s, ping_s, response_timeout_s = (
            number(name) / NS_PER_S
            for name in ("dial-timeout", "keepalive-time", "keepalive-timeout")
        )
        return ChannelOptions(
            dial_timeout_s if dial_timeout_s > 0 else CONNECT_TIMEOUT_S,
            KeepaliveParams.from_flags(ping_s, response_timeout_s),
            sent if sent > 0 else _REQUEST_BYTES_MAX,
            received if received > 0 else MESSAGE_BYTES_MAX,
        )

    @cached_property
    def endpoints(self) -> list[str]:
        """The endpoints from SRV discovery or, failing that, as given. Raises: CtlError."""
        _ = self.output  # applies the environment variables
        endpoints = self.options.value("endpoints")
        assert isinstance(endpoints, tuple)
        if not self.discovered_endpoints and "endpoints" not in self.options.given:
            for name in ("context", "discovery-srv"):
                if self.options.given.get(name) == "":  # the default is not the cluster meant
                    raise ArgumentsError(f"--{name} {EMPTY}, and no endpoint is given")
        return self.discovered_endpoints or list(endpoints)

    @cached_property
    def discovered_endpoints(self) -> list[str]:
        """The endpoints from SRV discovery, if any. Raises: CtlError."""
        _ = self.output  # applies the environment variables
        domain = self.options.text("discovery-srv")
        typed = self._explicit_flags
        if not domain or ("endpoints" in typed and "discovery-srv" not in typed):
            return []
        from etcdpy.cli.etcdctl.client import discovery

        return discovery.find(
            domain,
            self.options.text("discovery-srv-name"),
            allows_insecure=self.options.is_on("insecure-discovery"),
            has_fallback="endpoints" in self.options.given,
        )

    @cached_property
    def client(self) -> Client:
        """The client for all endpoints. Raises: CtlError."""
        return self.client_for([endpoint.strip() for endpoint in self.endpoints])

    def client_for(self, endpoints: list[str]) -> Client:
        """Return a new client for the given endpoints. Raises: CtlError."""
        if endpoints in ([], [""]):
            raise CtlError("etcdclient: no available endpoints", NO_CONNECTION)
        self._check_saved_login(endpoints)  # they may come from the member list
        keeps_dialing = "command-timeout" in self.options.given
        client = Client(
            endpoints,
            self.security,
            self.timeout_s,
            self.channel_options,
            keeps_dialing=keeps_dialing,
        )
        self._clients.append(client)
        return client

    def _check_saved_login(self, endpoints: list[str]) -> None:
        """Raise CtlError if a login that was not typed is too sensitive for these endpoints."""
        options = self.options
        flag = "auth-jwt-token" if options.text("auth-jwt-token") else "user"
        login = options.text(flag)
        if not login or flag in self._explicit_flags:
            return
        from etcdpy.client.saved_login import TLS_FILES, find_exposure, settings_in

        saved = self._context if self._context.get(flag) == login else settings_in(os.environ)
        has_tls = any(map(options.text, TLS_FILES)) or not options.is_on("insecure-transport")
        if exposure := find_exposure(saved, endpoints, has_tls=has_tls):
            raise CtlError(
                f"{exposure}; use https://, or pass the login for that server in --{flag}"
                f" (--{flag} '' for none)"
            )

    @cached_property
    def _explicit_flags(self) -> set[str]:
        """The names of the flags on the command line, recorded before the environment is
        applied.
        """
        return set(self.options.given)

    def _read_variables(self) -> None:
        """Fill in missing flags from ETCDCTL_ variables and the context. Raises: CtlError."""
        known = {_VARIABLE + _upper(flag.name): flag for flag in GLOBAL_FLAGS if flag is not HELP}
        typed = self._explicit_flags
        variables = dict(os.environ)
        if CLIENT_PASSWORD in variables:
            variables[CLIENT_PASSWORD] = read_client_password(variables)
        for name, text in variables.items():
            if not name.startswith(_VARIABLE) or name in _OTHER_VARIABLES:
                continue
            if name == "ETCDCTL_API" and text in ("", "2", "3"):
                continue
            flag = known.get(name)
            if flag is None or not text:
                _warn("unrecognized environment variable", f"{name}={show_unknown(name, text)}")
            elif flag.name not in typed:
                if leftover := find_leftover(name, text):
                    _warn(leftover, name)
                try:
                    self.options.set(flag, text)
                except FlagError:
                    continue  # etcd's etcdctl also falls back to the default
        if context := self.options.text("context"):
            # --context overrides other variables, whereas ETCDCTL_CONTEXT only supplies defaults.
            overridden = typed if "context" in typed else set(self.options.given)
            from etcdpy.cli.etcdctl.parsing import contexts

            self._context = contexts.apply(context, self.options, overridden)
        if self.options.is_on("debug"):
            self._show_settings()

    def _show_settings(self) -> None:
        from etcdpy.base.url_passwords import mask_urls_in

        for flag in GLOBAL_FLAGS:
            if flag not in (CONTEXT, HELP):
                value = flag.show(self.options.value(flag.name))
                if flag.name in ("auth-jwt-token", "password") and value:
                    value = "****"
                elif flag.name == "user" and ":" in value:
                    value = value.partition(":")[0] + ":****"
                print(f"{_VARIABLE}{_upper(flag.name)}={mask_urls_in(value)}", file=sys.stderr)


def _upper(name: str) -> str:
    return name.upper().replace("-", "_")


def _warn(text: str, variable: str) -> None:
    """Print a warning in the JSON log format of etcd's etcdctl."""
    shown = quote(os.fsencode(variable)).decode()
    line = f'{{"level":"warn","msg":"{text}","environment-variable":{shown}}}'
    print(line, file=sys.stderr)
