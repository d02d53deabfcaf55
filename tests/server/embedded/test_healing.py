"""Embedded members repair themselves in place, as the command does."""

import asyncio
import shutil
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import pytest

from etcdpy import Client, Cluster, ConfigError, Error, Server
from etcdpy.server.embedded import control
from etcdpy.server.healing import join_client, join_rules, planner
from etcdpy.server.healing.join_protocol import UNTRUSTED
from tests.harness.deadlines import DEADLINE_S
from tests.harness.ports import free_port
from tests.harness.process import wait_until
from tests.harness.secure import Files

FAST = {"unsafe_no_fsync": True, "heartbeat_interval": 50, "election_timeout": 1000}


@pytest.fixture(autouse=True)
def _promote_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(planner, "PROMOTE_AFTER_S", 0)


def put(server: Server, value: str) -> None:
    def is_written() -> bool:
        with suppress(Error), Client(server.client_url, timeout=2) as client:
            return client.put("key", value) is not None
        return False

    wait_until(is_written, DEADLINE_S, "the write")


def wait_for_value(server: Server, value: str) -> None:
    """Wait until the member votes and serves the value. A learner serves it too."""

    def has_value() -> bool:
        with suppress(Error), Client(server.client_url, timeout=2) as client:
            found = client.get("key")
            return found is not None and found.value == value.encode()
        return False

    wait_until(has_value, DEADLINE_S, f"{server.name} serves {value!r}")
    wait_until(lambda: control.status(server).is_voter, DEADLINE_S, f"{server.name} votes")


def joining(seed: str, size: int, name: str, url: str = "") -> Server:
    url = url or f"http://127.0.0.1:{free_port()}"
    return Server(name=name, listen_peer_urls=url, join=seed, cluster_size=size, **FAST)


@pytest.mark.slow
def test_a_cluster_replaces_an_empty_and_a_rolled_back_member(tmp_path: Path) -> None:
    with Cluster(auto_repair=True, **FAST) as cluster:
        server = next(one for one in cluster.servers if not control.status(one).is_leader)
        put(server, "first")
        ids = [control.status(server).member_id]
        server.stop()
        shutil.rmtree(server.data_dir)
        server.start(timeout=DEADLINE_S)
        wait_for_value(server, "first")
        ids.append(control.status(server).member_id)

        server.stop()
        shutil.copytree(server.data_dir, tmp_path / "copy")
        server.start(timeout=DEADLINE_S)
        put(server, "second")
        put(server, "third")
        server.stop()
        shutil.rmtree(server.data_dir)
        shutil.copytree(tmp_path / "copy", server.data_dir)
        server.start(timeout=DEADLINE_S)
        wait_for_value(server, "third")
        assert len({*ids, control.status(server).member_id}) == 3


@pytest.mark.soak
def test_an_evicted_member_returns_but_a_removed_one_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(planner, "EVICT_AFTER_S", 1)
    seed = f"http://127.0.0.1:{free_port()}"
    servers = [joining(seed, 3, "m0", seed), *(joining(seed, 3, f"m{n}") for n in (1, 2, 3))]
    first, _, evicted, standby = servers
    with ExitStack() as stack:
        for server in servers[:3]:
            put(stack.enter_context(server), "value")
            wait_for_value(server, "value")
        stack.enter_context(standby)
        old_id = control.status(evicted).member_id
        control.partition([[evicted], [one for one in servers if one is not evicted]])
        wait_for_value(standby, "value")
        control.heal(servers)

        def has_returned() -> bool:
            status = control.status(evicted)
            return status.is_ready and status.member_id != old_id

        wait_until(has_returned, DEADLINE_S, "it returns as a standby")
        with Client(first.client_url, timeout=DEADLINE_S) as client:
            client.members.remove(control.status(evicted).member_id)
        assert evicted.join(DEADLINE_S)


def test_a_remote_peer_needs_a_token_and_the_members_are_limited(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    seed = f"http://127.0.0.1:{free_port()}"
    second = joining(seed, 2, "second")

    async def wait_for_log(text: str) -> None:
        await asyncio.to_thread(wait_until, lambda: text in caplog.text, DEADLINE_S, text)

    async def run() -> None:
        async with joining(seed, 2, "first", seed) as first:
            await asyncio.to_thread(put, first, "value")
            try:
                with monkeypatch.context() as patch:
                    patch.setattr(join_rules, "MEMBERS_MAX", 1)
                    with monkeypatch.context() as remote:
                        remote.setattr(join_client, "is_local", lambda _: False)
                        await second.astart(wait=False)
                        await wait_for_log("only peers on loopback may join")
                    await wait_for_log("the cluster already has 1 members")
                await second.astart(timeout=DEADLINE_S)
                await asyncio.to_thread(wait_for_value, second, "value")
            finally:
                await second.astop()

    asyncio.run(run())


@pytest.mark.soak
@pytest.mark.parametrize("proof", ["token", "certificate", "tls_only"])
def test_a_remote_peer_joins_only_with_the_token_or_a_verified_certificate(
    proof: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(join_client, "is_local", lambda _: False)
    settings: dict[str, Any] = {"cluster_size": 2, **FAST}
    if proof == "token":
        (tmp_path / "token").write_text("a join token for this test")
        settings["join_token_file"] = tmp_path / "token"
    elif proof == "tls_only":
        settings["peer_auto_tls"] = True
    else:
        files = Files.make(tmp_path)
        settings |= {"peer_cert_file": files.server.cert, "peer_key_file": files.server.key}
        settings |= {"peer_trusted_ca_file": files.authority.path, "peer_client_cert_auth": True}
    scheme = "http" if proof == "token" else "https"
    seed, url = (f"{scheme}://127.0.0.1:{free_port()}" for _ in range(2))
    first = Server(name="first", listen_peer_urls=seed, join=seed, **settings)
    second = Server(name="second", listen_peer_urls=url, join=seed, **settings)
    with ExitStack() as stack:
        stack.callback(first.stop)
        first.start(wait=False)
        if proof == "tls_only":  # not even an initial member is trusted
            wait_until(lambda: UNTRUSTED in caplog.text, DEADLINE_S, "it is rejected")
            assert not control.status(first).is_ready
        else:
            first.start(timeout=DEADLINE_S)
            put(first, "value")
            wait_for_value(stack.enter_context(second), "value")


def test_a_waiting_member_can_be_stopped() -> None:
    server = joining(f"http://127.0.0.1:{free_port()}", 3, "alone")
    server.start(wait=False)
    assert not control.status(server).is_ready
    server.stop()
    with pytest.raises(ConfigError, match="a Cluster chooses join itself"):
        Cluster(join="http://127.0.0.1:2380", cluster_size=3)
