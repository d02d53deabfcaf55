"""What a member says about its cluster to any process that asks, and how to ask it.

It is the field `presence` in the response to a survey (`recovery`). That is null if the store can
serve no client: it is not admitted yet, or has been suspended permanently.
"""

import asyncio
import json
from typing import Any, Final, NamedTuple

from etcdpy.base.errors import PeerError
from etcdpy.base.libraries import aiohttp
from etcdpy.base.rosters import Roster
from etcdpy.cluster.peers.client import PeerClient, read_body
from etcdpy.cluster.peers.protocol import SURVEY_PATH
from etcdpy.consensus.quorum import majority
from etcdpy.server.bootstrap.optional import joining
from etcdpy.server.healing.recovery_rules import Survivor

FIELD: Final = "presence"
#: An address that has not responded after this long counts as silent.
TIMEOUT_S = 2.0
_BODY_BYTES_MAX: Final = 256 << 10


class Presence(NamedTuple):
    """A running member. A field that is None is not known."""

    roster: Roster
    # Whether a client has ever written a key, or has added a user or a role.
    # It is None for a neighbour with release 2.1.
    has_had_data: bool | None = None
    # The other members' URLs in its flags. It is None for a neighbour with release 2.1.
    listed_urls: frozenset[str] | None = None
    is_serving: bool = True
    is_loading: bool = False  # it has not applied its own log yet, so the rest may be outdated
    has_quorum: bool = True  # it reaches enough members to accept a write

    def to_json(self) -> dict[str, Any]:
        """Return the value of `FIELD`. The survey has the IDs, and shows the quorum."""
        return {
            "stores": self.roster.stores,
            "process_id": self.roster.process_id,
            "has_had_data": self.has_had_data,
            "listed_urls": sorted(self.listed_urls or ()),
            "is_serving": self.is_serving,
            "is_loading": self.is_loading,
        }


async def fetch_presence(client: PeerClient, url: str) -> Presence | None:
    """Return the member at a peer URL, or None if the process there can serve no cluster.

    Raises: PeerError if nothing responds.
    """
    try:
        asked = client.request("GET", url + SURVEY_PATH)
        async with asyncio.timeout(TIMEOUT_S), await asked as response:
            body = await read_body(response, _BODY_BYTES_MAX)
    except (aiohttp.ClientError, OSError, ValueError) as error:
        raise PeerError(f"no response from {url}") from error
    if response.status != 200:
        return None
    try:
        survivor = Survivor.decode(body)
        fields = json.loads(body)
        if FIELD not in fields:  # for a neighbour with release 2.1
            return await _fetch_from_member_list(client, url, survivor)
        return None if fields[FIELD] is None else _read(survivor, fields[FIELD])
    except PeerError, TypeError, LookupError, AttributeError:
        return None


def _read(survivor: Survivor, fields: Any) -> Presence:
    """Raises: TypeError, LookupError or AttributeError if `fields` are invalid."""
    stores = {member_id: str(store_id) for member_id, store_id in fields["stores"].items()}
    return Presence(
        _build_roster(survivor, stores)._replace(process_id=str(fields["process_id"])),
        has_had_data=fields["has_had_data"] is True,
        listed_urls=frozenset(fields["listed_urls"]),
        is_serving=fields["is_serving"] is True,
        is_loading=fields["is_loading"] is True,
        has_quorum=_has_quorum(survivor, len(stores)),
    )


async def _fetch_from_member_list(
    client: PeerClient, url: str, survivor: Survivor
) -> Presence | None:
    """Return what is known about a neighbour with release 2.1, which names only its own store."""
    cluster = await joining.find_cluster(client, url) if survivor.has_data else None
    if cluster is None:
        return None
    stores = {f"{member.id:x}": "" for member in cluster.members}
    stores[f"{survivor.member_id:x}"] = survivor.store_id
    return Presence(_build_roster(survivor, stores), has_quorum=_has_quorum(survivor, len(stores)))


def _has_quorum(survivor: Survivor, member_count: int) -> bool:
    # The count includes learners, which a leader does not need.
    return survivor.leads_quorum or 1 + len(survivor.connected) >= majority(member_count)


def _build_roster(survivor: Survivor, stores: dict[str, str]) -> Roster:
    return Roster(f"{survivor.cluster_id:x}", f"{survivor.member_id:x}", stores)
