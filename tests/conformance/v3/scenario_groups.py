"""The recorded v3 scenarios, grouped by the server flags that they need."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from tests.conformance.v3.player import Player
from tests.conformance.v3.recordings import scenarios
from tests.harness.process import AS_3_5

FILES = (
    "kv-put",
    "kv-range",
    "kv-txn",
    "kv-compact",
    "kv-server",
    "maintenance-basic",
    "cluster-members",
    "rpc-wire",
    "watch-create",
    "watch-events",
    "lease-basic",
    "lock-basic",
    "election-basic",
    "auth-admin",
    "auth-permissions",
)
FOUND = {each.name: each for each in scenarios(*FILES)}


class Setting(NamedTuple):
    """Scenarios to replay, in this order, on members with these `flags`.

    The scenarios mostly wait for things to expire, so they are split among `alone` independent
    single members that run in parallel.
    """

    names: Sequence[str]
    flags: Sequence[str] = ()
    alone: int = 1


PROGRESS = "--experimental-watch-progress-notify-interval=1s"
#: Simple tokens expire quickly, and password hashing is cheap.
USERS = ("--auth-token-ttl=2", "--bcrypt-cost=4")
SMALL = Setting(
    (
        "fresh_revision",
        "max_txn_ops",
        "request_size",
        "watch_progress_notify",
        "watch_progress_notify_future",
        "auth_token_ttl",
    ),
    ("--max-txn-ops=3", "--max-request-bytes=10000", PROGRESS, *USERS),
    alone=4,
)
LARGE = Setting(("fresh_revision", "watch_fragment_size"), ("--max-request-bytes=100000",))
#: Scenarios for a small quota. The first needs a server that has never been compacted.
FULL = Setting(
    ("watch_never_compacted", "maintenance_quota", "nospace", "kv_auth_alarm"),
    ("--quota-backend-bytes=200000", "--bcrypt-cost=4", AS_3_5),
)
SPECIAL = SMALL.names + LARGE.names + FULL.names
#: Scenarios that need no special flags. The first needs a new server.
USUAL = Setting(
    tuple(
        dict.fromkeys(
            (
                "maintenance_hashkv",
                *(name for name in FOUND if name not in SPECIAL),
            )
        )
    ),
    ("--bcrypt-cost=4", AS_3_5),
    alone=4,
)
#: etcd's minimum lease TTL depends on its timers, so the recordings need the default ones.
USUAL_TIMERS = ("--heartbeat-interval=100", "--election-timeout=1000")
SETTINGS = {"usual": USUAL, "small": SMALL, "large": LARGE, "full": FULL}


def differences(names: Iterable[str], url: str) -> dict[str, tuple[Any, Any]]:
    """Replay scenarios, and return the first differing step of each, with its response."""
    with Player(url) as player:
        return dict(differing(names, player))


def differing(names: Iterable[str], player: Player) -> Iterator[tuple[str, tuple[Any, Any]]]:
    """Like `differences`, but with an existing player."""
    for name in names:
        for step, response in player.play(FOUND[name]):
            if response not in player.expected(step):
                yield name, (step, response)
                break
