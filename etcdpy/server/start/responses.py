"""Selects among the responses to a join request. None stands for peers that were not asked."""

from collections.abc import Collection

from etcdpy.server.healing.join_protocol import (
    NO_TOKEN,
    WRONG_TOKEN,
    JoinRequest,
    JoinResponse,
    Verdict,
)
from etcdpy.server.start.evidence import Responses


def list_received(responses: Responses | None) -> list[JoinResponse]:
    """Return the responses of the peers that are not silent."""
    return [
        response for response in (responses or {}).values() if isinstance(response, JoinResponse)
    ]


def find_verdict(received: list[JoinResponse], verdict: Verdict) -> JoinResponse | None:
    """Return the first response with this verdict, if any."""
    return next((response for response in received if response.verdict is verdict), None)


def list_joiners(responses: Responses | None) -> list[JoinRequest]:
    """Return the joiners that have responded."""
    joiners: dict[bytes, JoinRequest] = {}  # by store, because one process can have several URLs
    for response in list_received(responses):
        if response.request is not None:
            joiners[response.request.store_id] = response.request
    return list(joiners.values())


def list_all_joiners(responses: Responses | None) -> list[JoinRequest]:
    """Return the joiners if one has responded at every URL, and otherwise none."""
    for response in (responses or {}).values():
        if isinstance(response, str) or response.request is None:
            return []
    return list_joiners(responses)


def select_silent(responses: Responses | None) -> dict[str, str]:
    """Return the error of each peer that has given no valid response."""
    return {url: error for url, error in (responses or {}).items() if isinstance(error, str)}


def select_token_errors(responses: Responses | None) -> dict[str, str]:
    """Return the error of each peer that runs, but has another join token or none."""
    silent = select_silent(responses)
    return {
        url: error for url, error in silent.items() if WRONG_TOKEN in error or NO_TOKEN in error
    }


def select_listed(responses: Responses | None, unlisted_urls: Collection[str]) -> Responses:
    """Return the responses from the addresses that `--join` lists or resolves to."""
    return {
        url: response for url, response in (responses or {}).items() if url not in unlisted_urls
    }
