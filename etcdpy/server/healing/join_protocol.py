"""The wire format of join requests and their responses. No I/O.

    POST /raft/join/etcdpy    the body is a `JoinRequest`; status 200, a `JoinResponse`
    GET /raft/join/etcdpy     status 200, a `JoinResponse`; a joiner's contains its own request

Both are JSON objects, to which newer releases may add fields. With a join token, each carries an
HMAC of its body, so the token itself is never sent.
"""

import hmac
import json
from collections.abc import Iterator
from contextlib import contextmanager
from enum import StrEnum
from typing import Any, Final, NamedTuple

from etcdpy.base.errors import PeerError
from etcdpy.base.go.strconv import UINT64_MAX
from etcdpy.base.go.urls import parse_client_urls, parse_urls
from etcdpy.cluster.peers.protocol import PEER_URLS_COUNT_MAX
from etcdpy.tree.stored_membership import Member

JOIN_PATH: Final = "/raft/join/etcdpy"
PROOF: Final = "X-Etcdpy-Join-Proof"
#: Limits on input from peers that are not authenticated yet.
BODY_BYTES_MAX: Final = 256 << 10
URLS_MAX: Final = 256
TEXT_CHARS_MAX: Final = 1024
STORE_ID_BYTES: Final = 16
#: Root has a password hash in each API, and a member that lags may still have the former ones.
SALTS_MAX: Final = 4
#: Parts of the errors for a peer that responds, but has another join token or none.
WRONG_TOKEN: Final = "the join token is missing or wrong"
NO_TOKEN: Final = "runs without --join-token-file"
UNTRUSTED: Final = (
    "only peers on loopback may join without a verified certificate or a token; set"
    " --peer-client-cert-auth or --join-token-file on all members"
)


class Loss(StrEnum):
    """Why a joiner has no usable store. The values appear in logs."""

    NEW = "new"  # nothing suggests that it has run before; only such a joiner may found a cluster
    EMPTY = "empty"
    DAMAGED = "damaged"
    ROLLED_BACK = "rolled back"
    REMOVED = "removed"


class JoinRequest(NamedTuple):
    """A joiner's description of itself."""

    store_id: bytes  # of the store that it will create; random for each attempt
    name: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    level: int  # its highest feature level; the cluster rejects a joiner that lacks its own
    loss: Loss = Loss.NEW
    former_id: int = 0  # the member ID that it can no longer use, if it knows one
    cluster_id: int = 0  # the cluster of that ID
    size: int = 0  # --cluster-size; 0 without --join
    seeds: tuple[str, ...] = ()  # --join
    candidates: tuple[str, ...] = ()  # a peer URL of each new joiner that it has found, sorted
    # From an intact store: the last committed entry's index and term, and that term's value.
    committed: tuple[int, int, int] = (0, 0, 0)
    old_stores: tuple[str, ...] = ()  # on its disk, as in `continuity`
    # One of those, if it is not set aside yet and `committed` says nothing about its history.
    unverified_store: str | None = None
    password_proofs: tuple[str, ...] = ()  # as in `join_password`

    def encode(self) -> bytes:
        """Return the request body."""
        return json.dumps(_request_fields(self)).encode()

    @classmethod
    def decode(cls, body: bytes) -> JoinRequest:
        """Parse a request body. Raises: PeerError."""
        with _parsing("request"):
            return _read_request(json.loads(body))


class Verdict(StrEnum):
    """What a joiner is to do."""

    ACCEPTED = "accepted"  # create a store for `member_id`
    FOUND = "found"  # found a cluster of `members`, as `member_id`
    WAIT = "wait"  # a cluster exists; ask again
    REJECTED = "rejected"  # an operator has removed the member, so it must not return
    JOINER = "joiner"  # the responder is a joiner too


class JoinResponse(NamedTuple):
    """The response of a member or of another joiner."""

    verdict: Verdict
    reason: str = ""  # for the operator
    is_final: bool = False  # the reason is the leader's, or holds for the leader too
    member_id: int = 0
    cluster_id: int = 0
    members: tuple[Member, ...] = ()  # only IDs and peer URLs are sent
    request: JoinRequest | None = None  # the responder's own, with `Verdict.JOINER`
    is_continued: bool = False  # the cluster has all acknowledged writes of the `old_stores`
    salts: tuple[str, ...] = ()  # of root's password, if a joiner must prove it
    proven_salt: str = ""  # the joiner's store ID is derived with it, as in `join_password`
    is_vacant: bool = False  # `member_id` is bound to no store, so the joiner may use any

    def encode(self) -> bytes:
        """Return the response body."""
        members = [[member.id, member.peer_urls] for member in self.members]
        request = _request_fields(self.request) if self.request else None
        fields = self._asdict() | {"members": members, "request": request}
        return json.dumps(fields).encode()

    @classmethod
    def decode(cls, body: bytes) -> JoinResponse:
        """Parse a response body. Raises: PeerError."""
        with _parsing("response"):
            fields = json.loads(body)
            verdict = Verdict(fields["verdict"])
            members = [
                Member(_number(listed_id), _urls(urls)) for listed_id, urls in fields["members"]
            ]
            ids = {member.id for member in members if member.id and member.peer_urls}
            if len(members) > URLS_MAX or len(ids) < len(members):
                raise ValueError("the member list is invalid")
            member_id = _number(fields["member_id"])
            cluster_id = _number(fields["cluster_id"])
            if verdict in (Verdict.ACCEPTED, Verdict.FOUND) and member_id not in ids:
                raise ValueError("the member list lacks the joiner")
            if verdict is Verdict.ACCEPTED and not cluster_id:
                raise ValueError("it lacks a cluster ID")
            return cls(
                verdict,
                _text(fields["reason"][:TEXT_CHARS_MAX]),
                fields["is_final"] is True,
                member_id,
                cluster_id,
                tuple(members),
                _read_request(fields["request"]) if verdict is Verdict.JOINER else None,
                fields.get("is_continued") is True,
                _texts(fields.get("salts", [])),
                _text(fields.get("proven_salt", "")),
                fields.get("is_vacant") is True,
            )


def prove(token: bytes, body: bytes, request_body: bytes | None = None) -> str:
    """Return the proof for a request's body, or for that of the response to `request_body`."""
    context = b"request" if request_body is None else b"response to " + request_body
    return hmac.digest(hmac.digest(token, context, "sha256"), body, "sha256").hex()


def is_proven(proof: str, token: bytes, body: bytes, request_body: bytes | None = None) -> bool:
    """Return whether `proof` shows that the sender of `body` has the token."""
    return proof.isascii() and hmac.compare_digest(proof, prove(token, body, request_body))


@contextmanager
def _parsing(kind: str) -> Iterator[None]:
    try:
        yield
    except (ValueError, TypeError, LookupError, RecursionError) as error:
        raise PeerError(f"invalid join {kind}: {error!s:.200}") from error


def _request_fields(request: JoinRequest) -> dict[str, Any]:
    return request._asdict() | {"store_id": request.store_id.hex()}


def _read_request(fields: Any) -> JoinRequest:
    index, term, value = map(_number, fields["committed"])
    unverified_store = fields.get("unverified_store")
    request = JoinRequest(
        bytes.fromhex(fields["store_id"]),
        _text(fields["name"]),
        _urls(fields["peer_urls"]),
        _urls(fields["client_urls"], is_for_clients=True),
        _number(fields["level"]),
        Loss(fields["loss"]),
        _number(fields["former_id"]),
        _number(fields["cluster_id"]),
        _number(fields["size"]),
        _urls(fields["seeds"]),
        _urls(fields["candidates"]),
        (index, term, value),
        tuple(map(_text, fields.get("old_stores", ()))),
        None if unverified_store is None else _text(unverified_store),
        _texts(fields.get("password_proofs", [])),
    )
    if len(request.store_id) != STORE_ID_BYTES or not request.peer_urls:
        raise ValueError("it lacks a store ID or peer URLs")
    if len(request.peer_urls) > PEER_URLS_COUNT_MAX:
        raise ValueError(f"it has more than {PEER_URLS_COUNT_MAX} peer URLs")
    return request


def _number(value: object) -> int:
    if type(value) is not int or not 0 <= value <= UINT64_MAX:
        raise ValueError("expected a number")
    return value


def _text(value: object) -> str:
    if type(value) is not str or len(value) > TEXT_CHARS_MAX:
        raise ValueError("expected a short string")
    value.encode()  # rejects lone surrogates, which JSON escapes can produce
    return value


def _texts(values: object) -> tuple[str, ...]:
    if type(values) is not list or len(values) > SALTS_MAX:
        raise ValueError("expected a short list")
    return tuple(map(_text, values))


def _urls(values: object, *, is_for_clients: bool = False) -> tuple[str, ...]:
    if type(values) is not list or len(values) > URLS_MAX:
        raise ValueError("expected a list of URLs")
    parse = parse_client_urls if is_for_clients else parse_urls
    return parse(map(_text, values))
