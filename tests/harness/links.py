"""Lets a test cut, delay and heal the peer links between members.

`Links` starts the proxy in `link_proxy`, which documents the rules. It gives each member an address
to advertise, and keeps the rules by ordered pair of names. After a one-way cut of (a, b), messages
from a do not reach b, but those from b still reach a.
"""

import json
import subprocess
import sys
from collections.abc import Iterable, Mapping
from dataclasses import asdict
from types import TracebackType
from typing import Self

from tests.harness.deadlines import DEADLINE_S
from tests.harness.link_proxy import CLEAR, UNIDENTIFIED, Cut, Pair, Rule
from tests.harness.ports import free_port
from tests.harness.process import ROOT, tied_to_parent

PORT_TRIES = 5


class Links:
    """The links of one cluster. Create and close it in the main thread."""

    def __init__(self, seed: str = "0") -> None:
        self._rules: dict[Pair, Rule] = {}
        self._process = subprocess.Popen(
            tied_to_parent([sys.executable, "-m", "tests.harness.link_proxy", seed]),
            cwd=ROOT,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )

    def listen(self, name: str, target_port: int) -> int:
        """Return a proxy port that forwards to the member `name` at `target_port`.

        A member may have several proxy ports. All of them forward to its latest target.
        """
        for _ in range(PORT_TRIES - 1):
            port = free_port()
            if not self._send_command(do="listen", name=name, port=port, target=target_port):
                return port
        raise OSError(f"no port was free {PORT_TRIES} times in a row")

    def close_port(self, port: int) -> None:
        """Close one of a member's proxy ports."""
        self._send_command(do="close", port=port)

    def identify(self, name: str, member_id: str) -> None:
        """Register a member's ID, as `GET /v2/members` shows it. Rules depend on it."""
        self._send_command(do="identify", name=name, member_id=member_id)

    def rule(self, sender: str, to: str) -> Rule:
        """Return the rule for traffic from `sender` to `to`."""
        return self._rules.get((sender, to), CLEAR)

    def set_rules(self, rules: Mapping[Pair, Rule]) -> None:
        """Set the rules of some pairs, and leave the others unchanged."""
        self._rules.update(rules)
        self._apply()

    def cut(self, pairs: Iterable[Pair], how: Cut = Cut.STALL) -> None:
        """Cut the traffic from the first to the second member of each pair."""
        self.set_rules(dict.fromkeys(pairs, Rule(cut=how)))

    def heal(self) -> None:
        """Clear all rules."""
        self._rules.clear()
        self._apply()

    def split(self, *sides: Iterable[str], how: Cut = Cut.STALL) -> None:
        """Cut every link between members of different sides, both ways."""
        self.cut(between(*sides), how)

    def _apply(self) -> None:
        rules = [(*pair, asdict(rule)) for pair, rule in self._rules.items()]
        self._send_command(do="rules", rules=rules)

    def _send_command(self, **command: object) -> str:
        """Send a command to the proxy; return its error, or "" on success."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.write(json.dumps(command) + "\n")
        self._process.stdin.flush()
        response = self._process.stdout.readline()
        if not response:
            raise OSError("the proxy between the members has ended")
        error: str = json.loads(response)["error"]
        return error

    def close(self) -> None:
        """Stop the proxy, which closes all links."""
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.close()
        try:
            self._process.wait(DEADLINE_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        self._process.stdout.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.close()


def between(*sides: Iterable[str]) -> list[Pair]:
    """Return the ordered pairs of members of different sides.

    Requests without a sender ID, such as those for the member list, belong to no side.
    """
    groups = [list(side) for side in sides]
    return [
        (one, other)
        for group in groups
        for one in group
        for others in groups
        if others is not group
        for other in others
    ]


def isolation(name: str, others: Iterable[str]) -> list[Pair]:
    """Return the pairs that isolate `name`, also from unidentified senders."""
    return [*between([name], others), (UNIDENTIFIED, name)]
