"""Our v2 proxy and etcd's in front of the same member: responses, files, logs and faults.

Source: spec/v2/cluster.md section 9.
"""

import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.conformance.proxy_responses import shown
from tests.harness.deadlines import DEADLINE_S
from tests.harness.process import Kind, Member, wait_until
from tests.harness.proxy import Proxy
from tests.harness.raw_http import Wire, ask

pytestmark = pytest.mark.live

FORM = b"Content-Type: application/x-www-form-urlencoded\r\n"
#: Raw HTTP/1.1 requests to send to both proxies.
REQUESTS = [
    b"PUT /v2/keys/a HTTP/1.1\r\nHost: x\r\n" + FORM + b"Content-Length: 7\r\n\r\nvalue=1",
    b"GET /v2/keys/a HTTP/1.1\r\nHost: x\r\n\r\n",
    b"HEAD /v2/keys/a HTTP/1.1\r\nHost: x\r\n\r\n",
    b"GET /v2/keys/a HTTP/1.0\r\n\r\n",
    b"GET /v2/keys/a HTTP/1.0\r\nConnection: keep-alive\r\n\r\n",
    b"GET /v2/keys/a HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n",
    b"GET http://foo/v2/keys/a HTTP/1.1\r\nHost: x\r\n\r\n",
    b"GET /v2/keys/a?quorum=true HTTP/1.1\r\nHost: x\r\nAuthorization: Basic eDp5\r\n\r\n",
    b"GET /v2/keys/big HTTP/1.1\r\nHost: x\r\n\r\n",
    b"HEAD /v2/keys/big HTTP/1.1\r\nHost: x\r\n\r\n",
    b"GET /v2/keys/big HTTP/1.0\r\n\r\n",
    b"GET /v2/keys/nokey HTTP/1.1\r\nHost: x\r\n\r\n",
    b"GET /v2/keys/%zz HTTP/1.1\r\nHost: x\r\n\r\n",
    b"GET /v2/keys/a?wait=maybe HTTP/1.1\r\nHost: x\r\n\r\n",
    b"GET /nothing HTTP/1.1\r\nHost: x\r\n\r\n",
    b"GET /v2/members HTTP/1.1\r\nHost: x\r\n\r\n",
    b"GET /v2/machines HTTP/1.1\r\nHost: x\r\n\r\n",
    b"GET /version HTTP/1.1\r\nHost: x\r\n\r\n",
    b"GET /health HTTP/1.1\r\nHost: x\r\n\r\n",
    b"GET /v2/auth/enable HTTP/1.1\r\nHost: x\r\n\r\n",
    b"FOO /v2/keys/a HTTP/1.1\r\nHost: x\r\n\r\n",
    b"OPTIONS /v2/keys/a HTTP/1.1\r\nHost: x\r\n\r\n",
    b"OPTIONS * HTTP/1.1\r\nHost: x\r\n\r\n",
    b"GET * HTTP/1.1\r\nHost: x\r\n\r\n",
    b"CONNECT a:80 HTTP/1.1\r\nHost: a\r\n\r\n",
    b"GET /v2/config/local/proxy HTTP/1.1\r\nHost: x\r\n\r\n",
    b"HEAD /v2/config/local/proxy HTTP/1.1\r\nHost: x\r\n\r\n",
    b"PUT /v2/config/local/proxy HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n",
    b"PUT /v2/keys/a HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\n"
    + FORM
    + b"Content-Length: 7\r\n\r\nvalue=1",
    b"PUT /v2/keys/a HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n"
    + FORM
    + b"\r\n7\r\nvalue=1\r\n0\r\n\r\n",
    b"PUT /v2/keys/u HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n\r\n",
    b"GET /v2/keys/u HTTP/1.1\r\nHost: x\r\nExpect: foo\r\n\r\n",
    b"BAD\r\n\r\n",
    b"GET / HTTP/2.0\r\n\r\n",
    b"GET /v2/keys/a HTTP/1.1\r\nHost: x\r\n\r\n" * 3,
]


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Member]:
    with Member(Kind.ETCD, tmp_path_factory.mktemp("member")) as one:
        one.start()
        one.request("PUT", "/v2/keys/big", {"value": "x" * 5000})
        for _ in range(10):  # so that all reported indexes have two digits
            one.request("PUT", "/v2/keys/a", {"value": "1"})
        yield one


@pytest.fixture(scope="module")
def proxies(member: Member, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Proxy]]:
    """The real proxy and ours, in front of one member."""
    created = [
        Proxy(kind, tmp_path_factory.mktemp("p"), [member]) for kind in (Kind.ETCD, Kind.ETCDPY)
    ]
    try:
        yield [proxy.start() for proxy in created]
    finally:
        for proxy in created:
            proxy.kill()


def both(proxies: list[Proxy], request: bytes) -> list[bytes]:
    """Return both proxies' responses to a request.

    A second request closes the connection, because etcd's proxy drops a request if the client
    half-closes.
    """
    last = b"GET /v2/keys/a HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
    return [ask(proxy.client_port, request + last, is_last=False) for proxy in proxies]


@pytest.mark.parametrize("request_", REQUESTS, ids=lambda r: r[:40].decode("latin-1"))
def test_responses_match_etcds_proxy(proxies: list[Proxy], request_: bytes) -> None:
    theirs, ours = both(proxies, request_)
    assert shown(ours) == shown(theirs)


def test_the_stored_cluster_file_matches_etcds_proxy(proxies: list[Proxy]) -> None:
    theirs, ours = ((proxy.data_dir / "proxy" / "cluster").read_bytes() for proxy in proxies)
    assert ours == theirs


def normalised_log(proxy: Member) -> list[str]:
    """Return the log without times, versions and ports."""
    lines = [line.partition(" | ") for line in proxy.log_text().splitlines()]
    kept = [f"{left[-1:]} | {text}" for left, _, text in lines if text]
    skipped = ("Version", "Git SHA", "Go OS", "maximum number of CPUs", "failed to direct request")
    return [
        re.sub(r":\d{5}", ":PORT", line).replace(str(proxy.data_dir), "DIR")
        for line in kept
        if not any(word in line for word in skipped)
    ]


def test_readonly_mode_matches_etcds_proxy(member: Member, tmp_path: Path) -> None:
    rest = b" /v2/keys/a HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
    methods = (b"PUT", b"POST", b"DELETE", b"HEAD", b"OPTIONS", b"GET")
    responses = []
    for kind in Kind:
        with Proxy(kind, tmp_path / kind, [member], mode="readonly") as proxy:
            port = proxy.start().client_port
            responses.append([shown(ask(port, method + rest, is_last=False)) for method in methods])
    assert responses[0] == responses[1]


@pytest.mark.slow
def test_a_member_outage_is_reported_as_by_etcds_proxy(tmp_path: Path) -> None:
    """Compares responses and logs as the member starts and stops, and after a proxy restart."""
    options = ("--proxy-failure-wait", "300", "--proxy-refresh-interval", "200")
    histories = []
    for kind in Kind:
        history: list[object] = []
        with Member(Kind.ETCD, tmp_path / f"{kind}-m") as member:
            proxy = Proxy(kind, tmp_path / kind, [member], *options)
            with proxy:
                proxy.start()
                history.append(shown(get(proxy)))
                member.start()
                wait_until(proxy.endpoints_are_known, DEADLINE_S, "the member is found")
                history.append(shown(get(proxy))[0])
                member.kill()
                wait_until(proxy.endpoints_are_unknown, DEADLINE_S, "the member is missed")
                history.append(shown(get(proxy)))
                history.append(proxy.stop())
                again = Proxy(kind, tmp_path / kind, [], *options, mode="", name="again")
                again.options += ("--advertise-client-urls", again.client_url)
                with again:
                    again.start()
                    history.append(shown(get(again)))
                    member.start()
                    wait_until(again.endpoints_are_known, DEADLINE_S, "found again")
                    history.append(shown(get(again))[0])
                    again.wait_for_log("endpoints found")
                    # Each failed refresh warns. The text depends on how far the member has started.
                    failed = re.compile("could not|failed to get raft cluster member|omitted")
                    history.append([x for x in normalised_log(again) if not failed.search(x)])
        histories.append(history)
    assert histories[0] == histories[1]


def get(proxy: Member) -> bytes:
    request = b"GET /v2/keys/nokey HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
    return ask(proxy.client_port, request, is_last=False)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("content", "flags"),
    [
        (("proxy/cluster", "member/snap/db"), ["--proxy=on"]),
        ((), ["--proxy=on", "--initial-cluster=foo"]),
        ((), ["--proxy=on", "--listen-client-urls=https://127.0.0.1:1"]),
    ],
)
def test_startup_errors_match_etcds_proxy(
    tmp_path: Path, content: tuple[str, ...], flags: list[str]
) -> None:
    ends = []
    for kind in Kind:
        # Otherwise the proxy would contact whatever listens on etcd's default port.
        absent = Member(kind, tmp_path / "absent")
        with Proxy(kind, tmp_path / kind, [absent], *flags, mode="") as proxy:
            for name in content:
                (proxy.data_dir / name).parent.mkdir(parents=True)
                (proxy.data_dir / name).touch()
            proxy.launch()
            code = proxy.wait_exit()
            ends.append((code, [one for one in normalised_log(proxy) if " hint: " not in one][-1]))
    assert ends[0] == ends[1]
    assert ends[0][0] == 1


def test_our_proxy_forwards_a_watch_on_etcd_without_delay(proxies: list[Proxy]) -> None:
    _, ours = proxies
    with Wire(ours.client_port) as watch:
        watch.send("GET", "/v2/keys/w?wait=true&stream=true", {}, None, is_last=False)
        assert watch.read_head().status == 200
        for number in range(3):
            ours.request("PUT", "/v2/keys/w", {"value": str(number)})
            assert b'"value":"%d"' % number in watch.read_chunk()
