"""Reads and writes the values that `/v2/keys` cannot carry, through `/v2/raw`.

etcd and etcdpy 0.4 lack that path and respond with 404, so callers must then name the key.
"""

import os
from http import HTTPStatus
from typing import NamedTuple

from etcdpy.base.http_defaults import BODY_BYTES_MAX
from etcdpy.cli.common.http1 import Response
from etcdpy.cli.etcdctl.errors import CtlError
from etcdpy.cli.etcdctl.output.terminal import printable
from etcdpy.cli.etcdctl.v2.client import Client, V2Request, read_json
from etcdpy.cli.etcdctl.v2.keys import RAW_API, encode_form, raise_if_error, result_of, target_of


def find_exact_value(client: Client, key: str, modified_index: int) -> bytes | None:
    """Return a key's value, or None if it has changed or the server cannot return it.

    Raises: RequestError.
    """
    response = client.send(V2Request("GET", target_of(key, {"quorum": "true"}, RAW_API)))
    is_same = response.headers.get("x-etcd-modified-index") == str(modified_index)
    return response.body if response.status == HTTPStatus.OK and is_same else None


class Write(NamedTuple):
    """A change of one node, which has no TTL unless `ttl_s` is positive.

    `value` is None for a directory or a removal, and `query` has the condition.
    """

    key: str
    value: bytes | None
    ttl_s: int
    query: dict[str, str]
    is_removal: bool = False

    def to_request(self) -> V2Request:
        """Return the request that makes the change."""
        if self.is_removal:
            return V2Request("DELETE", target_of(self.key, self.query))
        text = None if self.value is None else os.fsdecode(self.value)
        form = encode_form(text, self.ttl_s)
        # Escaping can make a form three times as large as its value. Then it goes to `/v2/raw`.
        if len(form) <= BODY_BYTES_MAX:
            return V2Request("PUT", target_of(self.key, self.query), form)
        query = self.query | {"ttl": str(self.ttl_s) if self.ttl_s > 0 else ""}
        return V2Request(
            "PUT", target_of(self.key, query, RAW_API), text, "application/octet-stream"
        )

    def check(self, request: V2Request, response: Response) -> None:
        """Check that a response to the request reports success. Raises: CtlError, RequestError."""
        if not request.target.startswith(RAW_API):
            result_of(response)
            return
        if response.status in (HTTPStatus.OK, HTTPStatus.CREATED):
            return
        if response.body.startswith(b'{"errorCode"') and response.status != HTTPStatus.BAD_REQUEST:
            raise_if_error(read_json(response.body))
        name = printable(os.fsencode(self.key))
        raise CtlError(f"the value of {name} is too large for this server")
