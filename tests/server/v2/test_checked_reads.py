"""Reads that share a password check take turns, and are judged by the accounts of their turn."""

import pytest

from etcdpy import Client
from tests.harness.auth_requests import FAST_HASHES, basic
from tests.harness.deadlines import DEADLINE_S
from tests.harness.held_passwords import holding_password_checks
from tests.harness.process import wait_until
from tests.server.v2.asking import ask, begin, finish
from tests.server.v2.member_thread import MemberThread

ROOT = {"Authorization": basic("root:pw"), "Content-Type": "application/json"}
ANN = {"Authorization": basic("ann:pw")}


def change_v2(member, path, body=None):
    assert ask(member.port, "PUT", f"/v2/auth/{path}", body, ROOT).status in (200, 201)


@pytest.fixture(params=["v2", "v3"])
def guarded(request):
    """A member with one API's authentication, and a function that takes ann's root role."""
    with (
        MemberThread(*FAST_HASHES) as member,
        Client(member.client_url, user="root", password="pw") as client,
    ):

        def revoke():
            if request.param == "v2":
                change_v2(member, "users/ann", '{"user": "ann", "revoke": ["root"]}')
            else:
                client.auth.revoke_role("ann", "root")

        if request.param == "v2":
            change_v2(member, "users/root", '{"user": "root", "password": "pw"}')
            change_v2(member, "users/ann", '{"user": "ann", "password": "pw", "roles": ["root"]}')
            change_v2(member, "enable")
        else:
            for name in ("root", "ann"):
                client.auth.add_user(name, "pw")
                client.auth.grant_role(name, "root")
            client.auth.enable()
        yield member, revoke


@pytest.mark.interpreted
@pytest.mark.parametrize(("is_revoked", "status"), [(False, 200), (True, 401)])
def test_a_read_waits_for_its_turn_after_the_password_check(
    guarded, monkeypatch, is_revoked, status
):
    member, revoke = guarded
    turns = []
    with monkeypatch.context() as patch:
        patch.setattr(
            "etcdpy.http.exchange.Exchange.run_in_turn", lambda _, work: turns.append(work)
        )
        with holding_password_checks() as wait_for_check:
            connections = [begin(member.port, "GET", "/v2/keys/", None, ANN) for _ in range(3)]
            wait_for_check()
            wait_until(lambda: member.server.serving_count == 3, DEADLINE_S, "the reads wait")
        wait_until(lambda: len(turns) == 3, DEADLINE_S, "the reads ask for a turn")
    if is_revoked:
        revoke()
    for turn in turns:
        member.call(turn)
    assert [finish(connection).status for connection in connections] == [status] * 3
