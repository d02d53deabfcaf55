"""Fetches the activity report from a member, as `etcdctl top` does."""

import json
from contextlib import closing

from etcdpy.base.api_warnings import ACTIVITY_PATH
from etcdpy.client.core.blocking import BlockingChannel
from etcdpy.client.core.credentials import Credentials
from etcdpy.client.core.options import ChannelOptions
from etcdpy.pb.messages.api_status import ActivityRequest, ActivityResponse
from etcdpy.pb.snapshot_v2 import v2_metadata
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import wait_until


def call(url, *, user=(), v2_user=(), token=b"", **request):
    """Return the result of the gRPC call. A user is a name and a password, as bytes."""
    credentials = Credentials(*user, token=token)
    with closing(
        BlockingChannel([url], None, ChannelOptions(), credentials, has_tls=False)
    ) as grpc:
        assert grpc.log_in(None) is None
        metadata = credentials.metadata + (v2_metadata(*v2_user) if v2_user else ())
        message = ActivityRequest(**request).encode()
        return grpc.call(ACTIVITY_PATH, message, timeout_s=DEADLINE_S, metadata=metadata)


def fetch(url, **options):
    """Return the report."""
    result = call(url, **options)
    assert result.status.is_ok, result.status
    return json.loads(ActivityResponse.read(result.message).report)


def wait_for(url, condition, **options):
    """Return the first report that meets `condition`."""
    reports = []

    def is_met():
        reports.append(fetch(url, **options))
        return condition(reports[-1])

    wait_until(is_met, DEADLINE_S, "the report meets the condition")
    return reports[-1]


def errors_of(report):
    """Return the error of each member that has one, by name."""
    return {member["name"]: member["error"] for member in report["members"] if member["error"]}
