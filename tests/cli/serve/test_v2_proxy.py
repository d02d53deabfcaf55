"""The v2 proxy follows a member list to `localhost` only on the member's own machine."""

import asyncio
import logging
from collections.abc import Sequence

import pytest

from etcdpy.base.log_thinning import LogThinner
from etcdpy.cli.serve import v2_proxy
from etcdpy.http.tls.contexts import ClientTls
from etcdpy.server.bootstrap.joining import RunningCluster
from etcdpy.server.proxy.v2.refresher import ClusterUrls
from etcdpy.tree.stored_membership import Member

LOCAL_PEER = "http://localhost:2380"
LOCAL_CLIENT = "http://localhost:2379"
TUNNEL = "http://127.0.0.1:12380"
FAR_PEER = "http://192.0.2.1:2380"
FAR_CLIENT = "http://192.0.2.1:2379"
OWN_PEER = "http://192.0.2.2:2380"


@pytest.fixture(autouse=True)
def own_address(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("etcdpy.server.proxy.v2.reachable.find_sources", lambda ips: ["192.0.2.2"])


def fetch(monkeypatch: pytest.MonkeyPatch, asked: str, *members: Member) -> ClusterUrls:
    async def describe(urls: Sequence[str], tls: ClientTls, thinner: LogThinner) -> RunningCluster:
        return RunningCluster(1, members)

    monkeypatch.setattr(v2_proxy, "describe_cluster", describe)
    thinner = LogThinner(logging.getLogger(__name__))
    return asyncio.run(v2_proxy._fetch_description([asked], ClientTls(), thinner))


@pytest.mark.parametrize("asked", [TUNNEL, FAR_PEER])
def test_a_far_member_with_the_default_urls_does_not_lead_to_this_machine(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture, asked: str
) -> None:
    member = Member(1, (LOCAL_PEER,), "far", (LOCAL_CLIENT,))
    assert fetch(monkeypatch, asked, member) == ClusterUrls((asked,), ())
    assert "--advertise-client-urls" in caplog.text


def test_a_far_member_keeps_its_other_client_urls(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    member = Member(1, (FAR_PEER,), "far", (FAR_CLIENT, LOCAL_CLIENT))
    assert fetch(monkeypatch, FAR_PEER, member) == ClusterUrls((FAR_PEER,), (FAR_CLIENT,))
    assert not caplog.text


def test_one_advertised_loopback_url_leads_to_all_members_on_this_machine(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    first = Member(1, (LOCAL_PEER,), "a", (LOCAL_CLIENT,))
    second = Member(2, ("http://localhost:2480",), "b", ("http://localhost:2479",))
    assert fetch(monkeypatch, "http://127.0.0.1:2380", first, second) == ClusterUrls(
        (LOCAL_PEER, "http://localhost:2480"), (LOCAL_CLIENT, "http://localhost:2479")
    )


def test_only_the_member_with_an_address_of_this_machine_keeps_its_loopback_url(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    own = Member(1, (OWN_PEER,), "own", (LOCAL_CLIENT,))
    far = Member(2, (FAR_PEER,), "far", ("http://localhost:2479",))
    assert fetch(monkeypatch, FAR_PEER, own, far) == ClusterUrls(
        (FAR_PEER, OWN_PEER), (LOCAL_CLIENT,)
    )
