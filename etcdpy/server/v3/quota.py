"""The space quota: the cost of a write. `server.replica.db_size` has the size of the store.

A member checks its own quota before proposing a write (`context`) and after applying one
(`quota_alarm`). Only the alarm is replicated.
Source: spec/v3/cluster-maintenance.md section 2, "Quota".
"""

from typing import Final

from etcdpy.mvcc.lease.requests import LeaseGrant
from etcdpy.pb.base import V3Request
from etcdpy.pb.requests import PutRequest
from etcdpy.pb.single_key import SingleKeyTxn
from etcdpy.pb.txn import TxnRequest

#: The cost of a put in addition to its key and value, and the cost of a lease.
PUT_BYTES: Final = 256
LEASE_BYTES: Final = 64


def cost_of(request: V3Request | None) -> int:
    """Return the most bytes that a request can add, over all branches of its transactions."""
    if isinstance(request, SingleKeyTxn):
        request = request.operation
    if isinstance(request, PutRequest):
        return PUT_BYTES + len(request.key) + len(request.value)
    if isinstance(request, TxnRequest):
        success = failure = 0
        for operation in request.success:
            success += cost_of(operation)
        for operation in request.failure:
            failure += cost_of(operation)
        return success if success > failure else failure
    return LEASE_BYTES if isinstance(request, LeaseGrant) else 0
