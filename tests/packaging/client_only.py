"""Uses both clients where etcdpy is the only package. Arguments: a URL, and an unrelated CA."""

import asyncio
import importlib
import importlib.metadata
import pkgutil
import sys

import etcdpy
import etcdpy.client

assert [one.name for one in importlib.metadata.distributions()] == ["etcdpy-server"]
for module in pkgutil.walk_packages(etcdpy.client.__path__, "etcdpy.client."):
    importlib.import_module(module.name)
url, other_ca = sys.argv[1:]
#: A server that the CA has not signed, and a host that its certificate does not name.
MISTAKES = ({"ca_file": other_ca}, {"endpoints": url.replace("127.0.0.1", "localhost")})

with etcdpy.Client.from_env() as client:
    with client.watch("a") as watch, client.lock("lock"), client.lease(60) as lease:
        assert client.put("a", "1", lease=lease).revision == next(watch).revision
    assert client.sync_endpoints() == (url,)
    client.maintenance.snapshot("blocking.db")
for mistake in MISTAKES:
    try:
        with etcdpy.Client.from_env(**mistake) as client:
            client.get("a")
    except etcdpy.UnavailableError as error:
        print(error)


async def main():
    async with etcdpy.AsyncClient.from_env() as client:
        async with client.watch("a") as watch, client.lock("lock"), client.lease(60) as lease:
            assert (await client.put("a", "1", lease=lease)).revision == (
                await anext(watch)
            ).revision
        await client.maintenance.snapshot("async.db")
    for mistake in MISTAKES:
        try:
            async with etcdpy.AsyncClient.from_env(**mistake) as client:
                await client.get("a")
        except etcdpy.UnavailableError as error:
            print(error)


asyncio.run(main())
