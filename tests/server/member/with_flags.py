"""Runs a member in this process from command-line flags, with a gRPC client."""

from contextlib import asynccontextmanager

from prometheus_client.parser import text_string_to_metric_families

from etcdpy.http.grpc.client import Client
from etcdpy.http.sockets.listeners import open_listeners
from etcdpy.pb import rpc_pb2 as rpc
from etcdpy.server.member.member import Member
from etcdpy.server.member.servers import Listeners
from etcdpy.server.settings import sources
from etcdpy.server.settings.config import Config
from etcdpy.store.directory.datadir import DataDir
from etcdpy.store.disk.files import OsFiles
from tests.conformance.v3.player import path_of
from tests.harness.local_member import ANY_PORT
from tests.harness.ports import free_port
from tests.harness.start_up import start_up


def config_of(*flags):
    return Config(**sources.values_of_command_line(sources.read_command_line(flags)))


class Running:
    """A member and a gRPC client of it."""

    def __init__(self, member, port):
        self.member = member
        self.port = port
        self.store = member.replica.kv_machine.store
        self.client = Client(f"127.0.0.1:{port}")

    async def call(self, method, request):
        return (await self.client.call(path_of(method), request.SerializeToString())).status

    async def fill(self, count):
        for first in range(0, count, 100):
            puts = [{"request_put": {"key": b"%d" % (first + n)}} for n in range(100)]
            assert (await self.call("KV/Txn", rpc.TxnRequest(success=puts))).is_ok

    def metric(self, name):
        families = text_string_to_metric_families(self.member.monitor.render_metrics().decode())
        return next(s.value for family in families for s in family.samples if s.name == name)


@asynccontextmanager
async def running(path, *flags):
    config = config_of(f"--data-dir={path}", *flags)
    port = free_port()
    data_dir = DataDir.open(OsFiles(), config.data_dir, config.wal_dir)
    member = Member(config, await start_up(config, data_dir))
    server = Running(member, port)
    try:
        clients = open_listeners([f"http://127.0.0.1:{port}"])
        await member.start(Listeners(clients, open_listeners(ANY_PORT)))
        yield server
    finally:
        await server.client.close()
        await member.stop()
        data_dir.close()
