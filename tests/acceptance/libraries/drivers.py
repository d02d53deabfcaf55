"""Drivers for the Python libraries. This runs in their environments, so it imports each late."""

import asyncio
import json
import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from urllib.parse import urlsplit

#: More than the commands that any scenario has in flight.
THREADS_MAX = 128


class Driver:
    def __init__(self, urls, *, user=None, password=None, ca=None, cert=None, key=None, **_):
        self.urls = urls
        self.user = user
        self.password = password
        self.ca = ca
        self.cert = cert
        self.key = key
        first = urlsplit(urls[0])
        self.scheme, self.host, self.port = first.scheme, first.hostname, first.port

    @property
    def files(self):
        return {"ca_cert": self.ca, "cert_cert": self.cert, "cert_key": self.key}


class PythonEtcd(Driver):
    """Each thread has its own client, because the library's failover is not thread-safe."""

    def connect(self):
        self.local = threading.local()

    @property
    def client(self):
        import etcd

        if not hasattr(self.local, "client"):
            self.local.client = etcd.Client(
                tuple((self.host, urlsplit(url).port) for url in self.urls),
                allow_reconnect=True,
                protocol=self.scheme,
                ca_cert=self.ca,
                cert=self.cert and (self.cert, self.key),
            )
        return self.local.client

    def put(self, key, value):
        self.client.write(key, value)

    def get(self, key):
        return self.client.read(key).value

    def list(self, key):
        return [(node.key, node.value) for node in self.client.read(key, recursive=True).leaves]

    def delete(self, key):
        self.client.delete(key, recursive=True)

    def watch(self, key, revision, emit):
        for event in self.client.eternal_watch(key, revision or None, recursive=True):
            emit(event.key, event.value)


class PythonEtcd3(Driver):
    def connect(self):
        import etcd3

        login = {"user": self.user, "password": self.password}
        self.client = etcd3.client(self.host, self.port, **self.files, **login)

    def put(self, key, value):
        self.client.put(key, value)

    def get(self, key):
        return self.client.get(key)[0]

    def list(self, key):
        return [(pair.key, value) for value, pair in self.client.get_prefix(key)]

    def delete(self, key):
        self.client.delete_prefix(key)

    def watch(self, key, revision, emit):
        for event in self.client.watch_prefix(key, start_revision=revision or None)[0]:
            emit(event.key, event.value)


class Aetcd(Driver):
    async def connect(self):
        import aetcd

        self.client = aetcd.Client(self.host, self.port, self.user, self.password)
        await self.client.connect()

    async def put(self, key, value):
        await self.client.put(key.encode(), value.encode())

    async def get(self, key):
        return (await self.client.get(key.encode())).value

    async def list(self, key):
        return [(pair.key, pair.value) for pair in await self.client.get_prefix(key.encode())]

    async def delete(self, key):
        await self.client.delete_prefix(key.encode())

    async def watch(self, key, revision, emit):
        events = await self.client.watch_prefix(key.encode(), start_revision=revision or None)
        async for event in events:
            emit(event.kv.key, event.kv.value)


class EtcdClientPy(Driver):
    """With several endpoints, chance would decide whether its watch is at a member that stops."""

    def __init__(self, urls, *, uses_all_urls=False, **settings):
        super().__init__(urls if uses_all_urls else urls[:1], **settings)

    async def connect(self):
        import etcd_client

        options = etcd_client.ConnectOptions()
        if self.user:
            options = options.with_user(self.user, self.password)
        self.context = etcd_client.Client(self.urls, options).connect()
        self.client = await self.context.__aenter__()

    async def put(self, key, value):
        await self.client.put(key.encode(), value.encode())

    async def get(self, key):
        return bytes(await self.client.get(key.encode()))

    async def list(self, key):
        return [(bytes(k), bytes(v)) for k, v in await self.client.get_prefix(key.encode())]

    async def delete(self, key):
        await self.client.delete_prefix(key.encode())

    async def watch(self, key, revision, emit):
        async for event in self.client.watch_prefix(key.encode()):
            emit(bytes(event.key), bytes(event.value))


class Etcd3gw(Driver):
    def connect(self):
        import etcd3gw

        self.client = etcd3gw.client(self.host, self.port, protocol=self.scheme, **self.files)

    def put(self, key, value):
        self.client.put(key, value)

    def get(self, key):
        return self.client.get(key)[0]

    def list(self, key):
        return [(pair["key"], value) for value, pair in self.client.get_prefix(key)]

    def delete(self, key):
        self.client.delete_prefix(key)

    def watch(self, key, revision, emit):
        for event in self.client.watch_prefix(key, start_revision=revision or None)[0]:
            emit(event["kv"]["key"], event["kv"].get("value"))


class AsyncEtcd3gw(Driver):
    async def connect(self):
        from async_etcd3gw import AsyncEtcd3Client

        self.client = AsyncEtcd3Client(self.host, self.port, self.scheme, **self.files)

    async def put(self, key, value):
        await self.client.put(key, value)

    async def get(self, key):
        return (await self.client.get(key))[0]

    async def list(self, key):
        return [(pair["key"], value) for value, pair in await self.client.get_prefix(key)]

    async def delete(self, key):
        await self.client.delete_prefix(key)

    async def watch(self, key, revision, emit):
        events, _ = await self.client.watch_prefix(key, start_revision=revision)
        async for event in events:
            emit(event["kv"]["key"], event["kv"].get("value"))


class Etcd3Py(Driver):
    def connect(self):
        import etcd3

        cert = (self.cert, self.key) if self.cert else ()
        while not hasattr(self, "client"):
            with suppress(AttributeError):  # if `/version` takes more than 0.3 s
                self.client = etcd3.Client(self.host, self.port, self.scheme, cert, self.ca)
        if self.user:
            self.client.auth(self.user, self.password)

    def put(self, key, value):
        self.client.put(key, value)

    def get(self, key):
        return self.client.range(key).kvs[0].value

    def list(self, key):
        return [(pair.key, pair.value) for pair in self.client.range(key, prefix=True).kvs]

    def delete(self, key):
        self.client.delete_range(key, prefix=True)

    def watch(self, key, revision, emit):
        with self.client.Watcher(key, prefix=True, start_revision=revision or None) as events:
            for event in events:
                emit(event.key, event.value)


DRIVERS = {
    "python-etcd": PythonEtcd,
    "python-etcd3": PythonEtcd3,
    "aetcd": Aetcd,
    "etcd-client-py": EtcdClientPy,
    "etcd3gw": Etcd3gw,
    "async-etcd3gw": AsyncEtcd3gw,
    "etcd3-py": Etcd3Py,
}


def main():
    driver = DRIVERS[sys.argv[1]](**json.loads(sys.argv[2]))
    loop = asyncio.new_event_loop()
    output = threading.Lock()
    threading.Thread(target=loop.run_forever, daemon=True).start()

    def finish(result):
        if asyncio.iscoroutine(result):
            return asyncio.run_coroutine_threadsafe(result, loop).result()
        return result

    def run(command):
        number = command.pop("id")
        op = command.pop("op")

        def send(**fields):
            with output:
                print(json.dumps({"id": number, **fields}, default=bytes.decode), flush=True)

        if op == "watch":
            command["emit"] = lambda key, value: send(event=[key, value or ""])
        try:
            send(result=finish(getattr(driver, op)(**command)))
        except Exception as error:
            code = getattr(error, "code", None)  # gRPC has one class for all statuses
            send(error=code().name if callable(code) else type(error).__name__, message=str(error))

    finish(driver.connect())
    threads = ThreadPoolExecutor(THREADS_MAX)
    for line in sys.stdin:
        threads.submit(run, json.loads(line))
    os._exit(0)  # open watches would keep the process alive


if __name__ == "__main__":
    main()
