"""Client actions of every kind, with widely varied parameters. None leaves data behind."""

import asyncio
import json
import socket
import struct
from base64 import b64encode
from contextlib import asynccontextmanager
from random import Random
from urllib.parse import quote

from google.protobuf.json_format import MessageToJson

from etcdpy.base.go.grpc_codes import Code
from etcdpy.http.grpc.client_call import Status
from etcdpy.http.grpc.client_connection import ClientConnection
from etcdpy.pb import election_pb2 as election
from etcdpy.pb import lock_pb2 as lock
from etcdpy.pb import rpc_pb2 as rpc

_PACKAGES = {"Lock": "v3lockpb", "Election": "v3electionpb"}
_FORM = "Content-Type: application/x-www-form-urlencoded"
_JSON = "Content-Type: application/json"


def _basic(user, password):
    return f"Authorization: Basic {b64encode(f'{user}:{password}'.encode()).decode()}"


_V2_ROOT = _basic("root", "p")


class Grpc:
    """One gRPC connection. Calls are made with `token` unless they name another."""

    def __init__(self, actions, reader, writer):
        self._actions = actions
        self._reader = reader
        self._writer = writer
        self._connection = ClientConnection(actions.name(), is_tls=False)
        self.token = b""

    def begin(self, method, request, *, is_last=True, token=None, timeout_s=None):
        name = self._actions.name
        token = self.token if token is None else token
        metadata = [(b"token", token)] if token else []
        metadata += self._actions.random.sample(
            [
                (b"client-api-version", name().encode()),
                (b"x-" + name().encode(), name().encode()),
                (b"hasleader", b"true"),
            ],
            self._actions.random.randrange(3),
        )
        path = f"/{_PACKAGES.get(method.partition('/')[0], 'etcdserverpb')}.{method}"
        timeout_s = timeout_s or self._actions.random.choice([None, 100 + self._actions.ttl_s()])
        call = self._connection.begin(path, metadata, timeout_s)
        self.send(call, request, is_last=is_last)
        return call

    def send(self, call, request, *, is_last=False):
        data = request if isinstance(request, bytes) else request.SerializeToString()
        self._connection.send(call, data, is_last=is_last)
        self._writer.write(self._connection.take_output())

    async def receive(self, call):
        """Return the next message, or None at the end of the call."""
        while (message := self._connection.next_message(call)) is None and call.status is None:
            self._writer.write(self._connection.take_output())
            data = await self._reader.read(1 << 20)
            assert data
            self._connection.receive(data)
        return message

    async def call(self, method, request=b"", *, fails=False, **options):
        call = self.begin(method, request, **options)
        response = await self.receive(call)
        while await self.receive(call) is not None:
            pass
        assert call.status.is_ok != fails, (method, call.status)
        return response

    def cancel(self, call):
        self._connection.cancel(call, Status(Code.CANCELED, "context canceled"))
        self._writer.write(self._connection.take_output())

    async def log_in(self, user, password):
        request = rpc.AuthenticateRequest(name=user, password=password)
        response = await self.call("Auth/Authenticate", request, token=b"")
        return rpc.AuthenticateResponse.FromString(response).token.encode()


class Actions:
    """The clients of one member. Each method in `KINDS` is one kind of action."""

    def __init__(self, port, seed):
        self._port = port
        self.random = Random(seed)
        self.root: Grpc  # stays open, because a connection can leak too

    def name(self):
        return self.random.randbytes(self.random.choice([4, 4, 8, 40])).hex()

    def path(self):
        return "/".join(self.name() for _ in range(self.random.randint(1, 4)))

    def key(self):
        return (self.random.choice(["", "/", "/registry/"]) + self.path()).encode()

    def value(self):
        return "v" * self.random.choice([0, 1, 30, 300, 3_000, 20_000, 70_000]) + self.name()

    def ttl_s(self):
        return self.random.randrange(1_000, 10 ** self.random.randint(4, 7))

    @asynccontextmanager
    async def connect(self):
        reader, writer = await asyncio.open_connection("127.0.0.1", self._port)
        try:
            yield reader, writer
        finally:
            if self.random.random() < 0.5:  # end with a reset
                linger = struct.pack("ii", 1, 0)
                if not writer.is_closing():
                    sock = writer.get_extra_info("socket")
                    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
            writer.transport.abort()

    @asynccontextmanager
    async def grpc(self):
        async with self.connect() as streams:
            client = Grpc(self, *streams)
            client.token = self.root.token if hasattr(self, "root") else b""
            yield client

    def _request(self, method, path, body="", headers=(_FORM, _V2_ROOT)):
        lines = [f"{method} {path} HTTP/1.1", f"Host: {self.name()}", "Connection: close"]
        lines += [f"User-Agent: {self.name()}", f"X-{self.name()}: {self.name()}", *headers]
        return "\r\n".join([*lines, f"Content-Length: {len(body)}", "", body]).encode()

    async def http(self, status, *request):
        async with self.connect() as (reader, writer):
            writer.write(self._request(*request))
            response = await reader.read()
        assert response.startswith(b"HTTP/1.1 %d" % status), (request[:2], response[:400])

    @asynccontextmanager
    async def streaming(self, *request):
        async with self.connect() as (reader, writer):
            writer.write(self._request(*request))
            assert (await reader.readuntil(b"\r\n\r\n")).startswith(b"HTTP/1.1 200")
            yield reader

    def _gateway(self, path, request):
        token = f"Authorization: {self.root.token.decode()}"
        timeout = f"Grpc-Timeout: {self.ttl_s()}S"
        return "POST", f"/v3/{path}", MessageToJson(request), [token, timeout]

    async def enable_auth(self):
        user = json.dumps({"user": "root", "password": "p"})
        await self.root.call("Auth/UserAdd", rpc.AuthUserAddRequest(name="root", password="p"))
        grant = rpc.AuthUserGrantRoleRequest(user="root", role="root")
        await self.root.call("Auth/UserGrantRole", grant)
        await self.http(201, "PUT", "/v2/auth/users/root", user, [_JSON])
        await self.root.call("Auth/AuthEnable")
        await self.http(200, "PUT", "/v2/auth/enable")

    async def compact(self):
        # The changes of the compacted revision are kept for watchers, so it is always the same one.
        await self.root.call("KV/Put", rpc.PutRequest(key=b"last"))
        deleted = await self.root.call("KV/DeleteRange", rpc.DeleteRangeRequest(key=b"last"))
        revision = rpc.DeleteRangeResponse.FromString(deleted).header.revision
        request = rpc.CompactionRequest(revision=revision, physical=True)
        await self.root.call("KV/Compact", request)

    async def _grant(self, ttl_s=None):
        id_ = self.random.getrandbits(62) + 1
        request = rpc.LeaseGrantRequest(ID=id_, TTL=ttl_s or self.ttl_s())
        await self.root.call("Lease/LeaseGrant", request)
        return id_

    async def _revoke(self, id_):
        await self.root.call("Lease/LeaseRevoke", rpc.LeaseRevokeRequest(ID=id_))

    async def v2_keys(self):
        top = f"/v2/keys/{self.name()}"
        key = f"{top}/{self.path()}"
        await self.http(201, "PUT", key, f"value={self.value()}&ttl={self.ttl_s()}")
        await self.http(200, "PUT", key, f"refresh=true&prevExist=true&ttl={self.ttl_s()}")
        await self.http(412, "PUT", key, f"value=1&prevValue={self.name()}")
        await self.http(201, "POST", f"{top}/_{self.name()}", f"value={self.name()}")
        await self.http(200, "GET", f"{top}?recursive=true&sorted=true&quorum=true")
        await self.http(200, "DELETE", f"{top}?recursive=true")
        await self.http(404, "GET", key)

    async def v2_watches(self):
        key = f"/v2/keys/{self.name()}"
        query = self.random.choice(["", "&recursive=true", "&stream=true"])
        async with (
            self.streaming("GET", f"{key}?wait=true{query}") as served,
            self.streaming("GET", f"/v2/keys/{self.path()}?wait=true{query}"),
            self.streaming("GET", f"{key}?wait=true&waitIndex={10**9 + self.ttl_s()}"),
        ):
            await self.http(201, "PUT", key, "value=1")
            await served.readuntil(b"modifiedIndex")
        await self.http(200, "DELETE", key)

    async def v2_users(self):
        name = self.name()
        password = self.name()[:72]
        admin = [_JSON, _V2_ROOT]
        role = {"role": name, "permissions": {"kv": {"read": [f"/{name}*"], "write": []}}}
        user = {"user": name, "password": password, "roles": [name]}
        await self.http(201, "PUT", f"/v2/auth/roles/{name}", json.dumps(role), admin)
        await self.http(200, "PUT", f"/v2/auth/users/{name}", json.dumps(user), admin)
        await self.http(404, "GET", f"/v2/keys/{name}", "", [_basic(name, password)])
        await self.http(401, "GET", f"/v2/keys/{name}", "", [_basic(name, self.name())])
        await self.http(401, "GET", f"/v2/keys/{name}", "", [_basic(self.name(), password)])
        await self.http(200, "DELETE", f"/v2/auth/users/{name}")
        await self.http(200, "DELETE", f"/v2/auth/roles/{name}")

    async def v3_keys(self):
        call = self.root.call
        prefix = self.key()
        span = {"key": prefix + b"/", "range_end": prefix + b"0"}
        keys = [b"%s/%d" % (prefix, n) for n in range(self.random.choice([2, 3, 20]))]
        await call("KV/Put", rpc.PutRequest(key=keys[0], value=self.value().encode()))
        puts = [{"request_put": {"key": key, "prev_kv": True}} for key in keys]
        await call("KV/Txn", rpc.TxnRequest(compare=[{"key": self.key()}], success=puts))
        await call("KV/Range", rpc.RangeRequest(**span, limit=self.random.randrange(3)))
        await call("KV/RangeStream", rpc.RangeRequest(**span))
        await call("KV/DeleteRange", rpc.DeleteRangeRequest(key=keys[0]))
        await call("KV/DeleteRange", rpc.DeleteRangeRequest(**span, prev_kv=True))

    async def v3_watches(self):
        key = self.key()
        put = await self.root.call("KV/Put", rpc.PutRequest(key=key))
        revision = rpc.PutResponse.FromString(put).header.revision
        async with self.grpc() as other:
            for client in (self.root, other):
                first = rpc.WatchRequest(create_request={"key": key, "start_revision": revision})
                call = client.begin("Watch/Watch", first, is_last=False)
                await client.receive(call)
                assert rpc.WatchResponse.FromString(await client.receive(call)).events
                await self._churn_watchers(client, call)
                if client is self.root:
                    client.cancel(call)
            await self._churn_watchers(self.root, self.watch)
            await self.root.call("KV/DeleteRange", rpc.DeleteRangeRequest(key=key))

    async def _churn_watchers(self, client, call):
        key = self.key()
        id_ = self.random.getrandbits(40) + 9
        choice = self.random.choice
        create = {"key": key, "watch_id": id_, "range_end": choice([b"", key + b"0"])}
        create |= {flag: choice([False, True]) for flag in ("prev_kv", "fragment")}
        create |= {"start_revision": choice([0, 10**9 + id_]), "filters": choice([[], [0], [1]])}
        client.send(call, rpc.WatchRequest(create_request=create))
        assert rpc.WatchResponse.FromString(await client.receive(call)).created
        client.send(call, rpc.WatchRequest(cancel_request={"watch_id": id_}))
        assert rpc.WatchResponse.FromString(await client.receive(call)).canceled

    async def leases(self):
        id_ = await self._grant()
        await self.root.call("KV/Put", rpc.PutRequest(key=self.key(), lease=id_))
        for renewed in (id_, self.random.getrandbits(62)):
            self.root.send(self.keep_alive, rpc.LeaseKeepAliveRequest(ID=renewed))
            assert await self.root.receive(self.keep_alive)
        await self.root.call("Lease/LeaseKeepAlive", rpc.LeaseKeepAliveRequest(ID=id_))
        await self.root.call("Lease/LeaseTimeToLive", rpc.LeaseTimeToLiveRequest(ID=id_, keys=True))
        await self._revoke(id_)

    async def locks(self):
        name = self.key()
        holder = await self._grant()
        waiter = await self._grant()
        held = await self.root.call("Lock/Lock", lock.LockRequest(name=name, lease=holder))
        waiting = lock.LockRequest(name=name, lease=waiter)
        call = self.root.begin("Lock/Lock", waiting)
        queued = rpc.RangeRequest(key=b"%s/%x" % (name, waiter))
        state = self.random.getstate()
        while not rpc.RangeResponse.FromString(await self.root.call("KV/Range", queued)).count:
            self.random.setstate(state)  # the later actions must not depend on the number of polls
        if self.random.random() < 0.5:
            self.root.cancel(call)
        key = lock.LockResponse.FromString(held).key
        await self.root.call("Lock/Unlock", lock.UnlockRequest(key=key))
        await self.root.receive(call)
        await self._revoke(waiter)
        await self._revoke(holder)
        await self.root.call("Lock/Lock", waiting, fails=True)

    async def elections(self):
        call = self.root.call
        name = self.key()
        id_ = await self._grant()
        won = await call("Election/Campaign", election.CampaignRequest(name=name, lease=id_))
        leader = election.CampaignResponse.FromString(won).leader
        observer = self.root.begin("Election/Observe", election.LeaderRequest(name=name))
        assert await self.root.receive(observer)
        await call("Election/Proclaim", election.ProclaimRequest(leader=leader, value=self.key()))
        await call("Election/Resign", election.ResignRequest(leader=leader))
        await call("Election/Leader", election.LeaderRequest(name=name), fails=True)
        self.root.cancel(observer)
        await self._revoke(id_)

    async def v3_users(self):
        call = self.root.call
        name = self.name()
        password = self.name()[:72]
        key = self.key()
        await call("Auth/RoleAdd", rpc.AuthRoleAddRequest(name=name))
        grant = rpc.AuthRoleGrantPermissionRequest(name=name, perm={"key": key})
        await call("Auth/RoleGrantPermission", grant)
        await call("Auth/UserAdd", rpc.AuthUserAddRequest(name=name, password=password))
        await call("Auth/UserGrantRole", rpc.AuthUserGrantRoleRequest(user=name, role=name))
        token = await self.root.log_in(name, password)
        await call("KV/Range", rpc.RangeRequest(key=key), token=token)
        await call("KV/Put", rpc.PutRequest(key=key), token=token, fails=True)
        for user in (name, self.name()):
            wrong = rpc.AuthenticateRequest(name=user, password=self.name())
            await call("Auth/Authenticate", wrong, token=b"", fails=True)
        await call("Auth/UserDelete", rpc.AuthUserDeleteRequest(name=name))
        await call("Auth/RoleDelete", rpc.AuthRoleDeleteRequest(role=name))

    async def gateway(self):
        key = self.key()
        watch = rpc.WatchRequest(create_request={"key": key, "progress_notify": True})
        async with self.streaming(*self._gateway("watch", watch)) as events:
            await events.readuntil(b"created")
            await self.http(200, *self._gateway("kv/put", rpc.PutRequest(key=key)))
            await events.readuntil(b"events")
        await self.http(200, *self._gateway("kv/deleterange", rpc.DeleteRangeRequest(key=key)))
        await self.http(400, "POST", "/v3/kv/range", f'{{"{self.name()}": ?}}', [])

    async def failures(self):
        call = self.root.call
        key = self.key()
        number = 10**9 + self.ttl_s()
        await call("KV/Put", rpc.PutRequest(key=key, lease=number), fails=True)
        await call("KV/Range", rpc.RangeRequest(key=key, revision=number), fails=True)
        await call("KV/Range", rpc.RangeRequest(key=key), token=b"%s.1" % key, fails=True)
        await call("KV/Txn", b"\xff" + key, fails=True)
        await call(f"{self.name()}/{self.name()}", fails=True)
        await call("Cluster/MemberRemove", rpc.MemberRemoveRequest(ID=number), fails=True)
        await self.http(404, self.random.choice(["GET", "PUT"]), f"/{quote(self.path())}")
        await self.http(405, self.name().upper(), f"/v2/keys/{self.path()}")
        await self.http(400, "PUT", f"/v2/keys/{self.path()}", f"ttl=x{self.name()}")

    async def abandoned_requests(self):
        self.root.cancel(self.root.begin("KV/DeleteRange", rpc.DeleteRangeRequest(key=self.key())))
        request = self._request("DELETE", f"/v2/keys/{self.path()}", self.value())
        for data in (b"", self.random.randbytes(50), request[:30], request[:-1], request):
            async with self.connect() as (_, writer):
                writer.write(data)
                await self.root.call("Cluster/MemberList")  # lets the member read
        # This client has gone before the member rejects its request and closes the connection.
        with socket.create_connection(("127.0.0.1", self._port)) as sock:
            sock.sendall(self._request("PUT", f"/{self.path()}", self.name())[:-1])

    async def monitoring(self):
        for path in ("/health", "/readyz", "/version", "/v2/stats/self", "/metrics"):
            await self.http(200, "GET", f"{path}?{self.name()}={self.name()}")
        await self.root.call(self.random.choice(["Maintenance/Status", "Maintenance/HashKV"]))

    KINDS = (
        *(v2_keys, v2_watches, v2_users, v3_keys, v3_watches, leases, locks, elections, v3_users),
        *(gateway, failures, abandoned_requests, monitoring),
    )

    async def run(self, rounds_count):
        """Run each kind of action so many times, in random order."""
        kinds = list(self.KINDS) * rounds_count
        self.random.shuffle(kinds)
        for kind in kinds:
            await kind(self)

    @asynccontextmanager
    async def session(self):
        """Enable authentication, and open the connection and the streams that stay open."""
        async with self.grpc() as self.root:
            await self.enable_auth()
            self.root.token = await self.root.log_in("root", "p")
            first = rpc.WatchRequest(create_request={"key": b"idle"})
            self.watch = self.root.begin("Watch/Watch", first, is_last=False)
            await self.root.receive(self.watch)
            self.keep_alive = self.root.begin("Lease/LeaseKeepAlive", b"", is_last=False)
            await self.root.receive(self.keep_alive)
            yield
