"""`lease keep-alive` and `lock` with authentication enabled, where each renewal is authorized."""

import pytest

from etcdpy.cli.etcdctl.client.connection import Client, SecurityConfig
from etcdpy.client.core.options import ChannelOptions
from etcdpy.client.core.streams import LeaseKeeper
from etcdpy.pb.messages.lease import LeaseKeepAliveResponse
from tests.cli.etcdctl import in_process
from tests.cli.etcdctl.cluster import LEAVES_SOCKETS
from tests.conformance.v3.permission_matrix import PASSWORD, Caller
from tests.conformance.v3.player import Player
from tests.harness.process import Kind, Member

pytestmark = LEAVES_SOCKETS


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    with Member(Kind.ETCDPY, tmp_path_factory.mktemp("member"), "--bcrypt-cost=4") as member:
        with Player(member.start().client_url) as player:
            Caller(player).prepare()
        yield member


def ctl(member, line, user=""):
    login = [f"--user={user}:{PASSWORD}"] if user else []
    args = [f"--endpoints={member.client_url}", *login, *line.split()]
    code, out, err = in_process.run(args, {}, b"", str(member.directory))
    return code, (out + err).decode()


@pytest.mark.parametrize(("user", "error"), [("", "user name is empty"), ("none", "denied")])
def test_keep_alive_ends_when_it_is_rejected(member, user, error) -> None:
    code, printed = ctl(member, "lease keep-alive 1", user)
    assert code != 0
    assert error in printed


def test_renewals_continue_with_a_new_token_after_the_old_one_expires(member) -> None:
    client = Client(
        [member.client_url], SecurityConfig(False, None, "blind", PASSWORD), 20, ChannelOptions()
    )
    keeper = LeaseKeeper(client.connect(), 1)
    assert LeaseKeepAliveResponse.read(keeper.renew()).TTL == 600
    with Player(member.client_url) as player:
        caller = Caller(player)
        caller.log_in("root")
        caller.ask("Auth/UserChangePassword", {"name": "blind", "password": PASSWORD}, "root")
    assert LeaseKeepAliveResponse.read(keeper.renew()).TTL == 600
    client.close()


@pytest.mark.parametrize(
    ("user", "line"),
    [
        ("blind", "lease keep-alive --once 1"),
        ("none", "lease timetolive 1"),
        ("none", "member list"),
        ("none", "endpoint health --cluster"),
        ("", "endpoint status"),
        ("app", "lock b/lock /bin/true"),
        ("root", "lease list"),
        ("root", "alarm disarm"),
        ("root", "compaction 1"),
    ],
)
def test_commands_send_their_credentials(member, user, line) -> None:
    code, printed = ctl(member, line, user)
    assert code == 0, printed
