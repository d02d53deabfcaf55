"""Clients that renew a lock or a lease again and again, and record their longest wait."""

import time
from abc import abstractmethod

from etcdpy.pb import rpc_pb2 as rpc
from tests.harness.background import Background
from tests.harness.blocking_client import BlockingClient
from tests.harness.client import Connection

#: Long enough that nothing expires, so that every wait can be measured.
_TTL_S = 600
_DEADLINE_S = 120
_INTERVAL_S = 0.02


class Renewer(Background):
    """Renews in a thread during a `with` block."""

    unit = ""

    def __init__(self) -> None:
        super().__init__()
        self._longest_s = 0.0
        self._error: Exception | None = None

    @abstractmethod
    def _renew(self) -> None:
        """Send one renewal, and wait for its response."""

    def _run(self) -> None:
        try:
            while not self._ending.is_set():
                began_s = time.monotonic()
                self._renew()
                self._longest_s = max(self._longest_s, time.monotonic() - began_s)
                self._ending.wait(_INTERVAL_S)
        except Exception as error:
            self._error = error

    def get_longest_ms(self) -> float:
        """Return the longest wait, after the block. Raises: the error of a failed renewal."""
        if self._error is not None:
            raise self._error
        return self._longest_s * 1000


class KeyRenewer(Renewer):
    """Refreshes the TTL of a v2 key."""

    unit = "ms v2 renewal"

    def __init__(self, url: str, login: str) -> None:
        """`login` is the value of the Authorization header, or empty."""
        super().__init__()
        self._connection = Connection(url, deadline_s=_DEADLINE_S)
        self._headers = {"Authorization": login} if login else {}
        self._put("value=held")

    def _renew(self) -> None:
        self._put("refresh=true&prevExist=true")

    def _put(self, query: str) -> None:
        target = f"/v2/keys/lock?ttl={_TTL_S}&{query}"
        response = self._connection.request("PUT", target, None, self._headers)
        assert response.status in (200, 201), response

    def _ended(self) -> None:
        self._connection.close()


class LeaseRenewer(Renewer):
    """Keeps a v3 lease alive on one stream."""

    unit = "ms v3 renewal"

    def __init__(self, url: str) -> None:
        super().__init__()
        self._client = BlockingClient([url])
        grant = rpc.LeaseGrantRequest(TTL=_TTL_S).SerializeToString()
        granted = self._client.call("/etcdserverpb.Lease/LeaseGrant", grant)
        lease_id = rpc.LeaseGrantResponse.FromString(granted.message).ID
        self._request = rpc.LeaseKeepAliveRequest(ID=lease_id).SerializeToString()
        self._stream = self._client.open("/etcdserverpb.Lease/LeaseKeepAlive")

    def _renew(self) -> None:
        self._stream.send(self._request)
        assert rpc.LeaseKeepAliveResponse.FromString(self._stream.receive()).TTL > 0

    def _ended(self) -> None:
        self._client.close()
