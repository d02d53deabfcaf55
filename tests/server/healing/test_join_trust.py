"""Which senders of a join request are trusted, and what they are told."""

from contextlib import suppress

import pytest

from etcdpy import Server
from etcdpy.base.levels import LATEST
from etcdpy.server.healing import join_client
from etcdpy.server.healing.join_protocol import (
    JOIN_PATH,
    NO_TOKEN,
    PROOF,
    UNTRUSTED,
    JoinRequest,
    prove,
)
from tests.harness.client import Connection
from tests.harness.deadlines import DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import wait_until
from tests.harness.secure import UNANSWERED, Files

BODY = JoinRequest(bytes(range(16)), "m", ("http://127.0.0.1:1",), (), LATEST).encode().decode()


def ask_waiting_member(directory, scheme, body, headers=None, **settings):
    """Return the response of a member that waits for a second founder."""
    files = Files.make(directory)
    url = f"{scheme}://127.0.0.1:{free_port()}"
    settings |= {"peer_cert_file": files.server.cert, "peer_key_file": files.server.key}
    if settings.get("peer_client_cert_auth"):
        settings["peer_trusted_ca_file"] = files.authority.path
    seeds = f"{url},{scheme}://127.0.0.1:{free_port()}"
    # A member that verifies its peers needs a URL with TLS, even if the request uses another one.
    listened = [url, f"https://127.0.0.1:{free_port()}"]
    server = Server(
        listen_peer_urls=listened,
        initial_advertise_peer_urls=url,
        join=seeds,
        cluster_size=2,
        **settings,
    )
    tls = files.context() if scheme == "https" else None
    responses = []

    def has_responded():
        with suppress(*UNANSWERED), Connection(url, DEADLINE_S, tls) as connection:
            responses.append(connection.request("POST", JOIN_PATH, body, headers=headers))
        return bool(responses)

    try:
        server.start(wait=False)
        wait_until(has_responded, DEADLINE_S, "it responds")
    finally:
        server.stop()
    return responses[0]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("scheme", "verifies", "is_trusted"),
    [("https", True, True), ("https", False, False), ("http", True, False)],
)
def test_without_a_token_only_a_verified_certificate_is_trusted(
    tmp_path, monkeypatch, scheme, verifies, is_trusted
):
    monkeypatch.setattr(join_client, "is_local", lambda _: False)
    response = ask_waiting_member(tmp_path, scheme, BODY, peer_client_cert_auth=verifies)
    assert response.json()["reason"] == ("" if is_trusted else UNTRUSTED)


def test_a_member_without_a_token_rejects_a_request_that_was_masked_with_one(tmp_path):
    response = ask_waiting_member(tmp_path, "http", f'{{"masked": {BODY}}}')
    assert response.status == 400
    assert NO_TOKEN.encode() in response.body


def test_a_response_hides_the_store_id_from_those_who_lack_the_token(tmp_path):
    token = b"0123456789abcdef"
    body = f'{{"masked": {BODY}}}'
    (tmp_path / "token").write_bytes(token)
    headers = {PROOF: prove(token, body.encode())}
    response = ask_waiting_member(
        tmp_path, "http", body, headers, join_token_file=tmp_path / "token"
    )
    assert [*response.json()] == ["masked"]
