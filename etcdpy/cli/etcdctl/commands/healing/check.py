"""`cluster status --check`: asks every endpoint, and exits as a monitoring plugin does."""

import time
from concurrent.futures import wait
from contextlib import closing
from typing import Final

from etcdpy.base.go.gotext import go_value
from etcdpy.base.manual import MANUAL
from etcdpy.base.problems import (
    CRITICAL,
    UNKNOWN,
    WARNING,
    Name,
    Problem,
    merge_problems,
)
from etcdpy.base.system.daemon_threads import DaemonThreads
from etcdpy.cli.etcdctl.client.connection import Client
from etcdpy.cli.etcdctl.client.diagnostics import find_condition, find_failure
from etcdpy.cli.etcdctl.commands.healing.verdict import Outcome, find_problems
from etcdpy.cli.etcdctl.commands.top.source import ReportSource, is_transient, to_json
from etcdpy.cli.etcdctl.commands.top.table import safe_text
from etcdpy.cli.etcdctl.commands.top.view import rows_of
from etcdpy.cli.etcdctl.errors import ArgumentsError, CtlError
from etcdpy.cli.etcdctl.invocation import Invocation
from etcdpy.http.grpc.endpoints import usable_endpoints

_EXIT_CODES: Final = {"ok": 0, WARNING: 1, CRITICAL: 2, UNKNOWN: 3}
#: The number of further attempts, enough for an election to finish. An attempt that finds a member
#: not responding is not counted.
_REPEAT_COUNT: Final = 2
_PAUSE_S: Final = 1.0
_SLOW: Final = f"check the disks and the load; see {MANUAL}/runbooks/slow-disk.md"


def check(invocation: Invocation) -> int:
    """Print a line for each problem, the most serious first, and return the exit code."""
    accepted = invocation.options.value("accept")
    assert isinstance(accepted, tuple)
    try:
        invocation.require_arguments(0, 0, "cluster status takes no arguments")
        if invocation.output.format_name not in ("simple", "table", "json"):
            raise invocation.output.unsupported_format_error()
        if unknown_names := set(accepted) - set(Name):
            raise ArgumentsError(
                f"--accept takes {', '.join(Name)}, but not {go_value(min(unknown_names))}"
            )
        all_problems = merge_problems(_Survey(invocation).run())
    except CtlError as error:
        all_problems = [Problem("usage", safe_text(str(error)), severity=UNKNOWN)]
    problems = [
        problem
        for problem in all_problems
        if problem.name not in accepted or problem.severity != WARNING
    ]
    status = problems[0].severity if problems else "ok"
    if invocation.options.text("write-out") == "json":
        print(to_json({"status": status, "problems": [problem.to_json() for problem in problems]}))
    elif problems:
        for problem in problems:
            print(f"{problem.severity.upper()}: {problem.text} [{problem.name}]")
    else:
        names = ", ".join(problem.name for problem in all_problems)
        suffix = f" (accepted: {names})" if names else ""
        print(f"OK: the cluster needs no attention{suffix}")
    return _EXIT_CODES[status]


class _Survey:
    """Asks the endpoints in parallel, and keeps the latest outcome of each."""

    def __init__(self, invocation: Invocation) -> None:
        self._invocation = invocation
        self._v2_login = invocation.v2_login  # which may prompt for a password
        self._deadline_s = time.monotonic() + invocation.timeout_s
        self._outcomes: dict[str, Outcome] = {}
        # The problems that this command has found and that no report shows, by endpoint.
        self._own: dict[str, Problem] = {}

    def run(self) -> list[Problem]:
        """Return within `--command-timeout`, whatever the endpoints do. Raises: CtlError."""
        urls = [url.strip() for url in self._invocation.endpoints if url.strip()] or [""]
        clients = {url: self._invocation.client_for([url]) for url in urls}
        for url in urls:
            if usable_endpoints([url]):
                self._fail(url, "no response within --command-timeout")
            else:
                cause = safe_text(f"{url}: {find_failure(url, None, has_tls=False)}")
                self._own[url] = Problem("usage", cause, severity=UNKNOWN)
        threads = DaemonThreads("check", len(clients))
        asked = [threads.submit(self._ask, url, clients[url]) for url in self._outcomes]
        threads.shutdown(wait=False)
        left_s = max(0.0, self._deadline_s - time.monotonic())
        for done in wait(asked, left_s).done:
            done.result()  # raises any unexpected exception of the thread
        return [*find_problems(dict(self._outcomes)), *self._own.values()]

    def _fail(self, url: str, reason: str, severity: str = WARNING) -> None:
        self._outcomes[url] = Problem("endpoint", safe_text(f"{url}: {reason}"), "", severity)

    def _ask(self, url: str, client: Client) -> None:
        client.is_quiet = True
        # A login stalls without a quorum, and must leave time for the report.
        client.timeout_s = self._invocation.timeout_s / 2
        is_required = bool(self._invocation.options.text("v2-user"))
        source = ReportSource(client, self._v2_login, is_v2_required=is_required)
        count = 0
        with closing(client):
            while count <= _REPEAT_COUNT:
                if self._attempt(url, client, source) or time.monotonic() > self._deadline_s:
                    return
                outcome = self._outcomes[url]
                rows = rows_of(outcome, "members") if isinstance(outcome, dict) else []
                if all(row.get("error") != "not responding" for row in rows):
                    count += 1
                time.sleep(_PAUSE_S)

    def _attempt(self, url: str, client: Client, source: ReportSource) -> bool:
        """Return whether another attempt would add nothing."""
        has_tls, tls, *_ = self._invocation.security
        try:
            if is_first := isinstance(self._outcomes[url], Problem):
                # A member that is not ready lets the requests wait, but gives its reason here.
                if reason := find_condition(url, tls, has_tls=has_tls):
                    self._fail(url, reason)
                if client.transport.connect(self._deadline_s, tries_once=True):
                    self._fail(url, reason or find_failure(url, tls, has_tls=has_tls))
                    return False
                source.connect()
            report = self._outcomes[url] = source.fetch(rows_max=1, sort="")
            has_leader = any(row.get("leader") for row in rows_of(report, "members"))
            if is_first and has_leader and client.transport.credentials.needs_login:
                cause = safe_text(f"logins stall at {url}, so writes may too")
                self._own[url] = Problem(Name.OVERLOAD, cause, _SLOW)
            if url in self._own:
                if has_leader:
                    client.connect()  # the login succeeds now if only an election had stalled it
                del self._own[url]
        except CtlError as error:
            if not is_transient(error):
                self._fail(url, str(error), UNKNOWN)
            return not is_transient(error)
        return all(row.get("is_healthy") for row in rows_of(report, "members"))
