"""Writes keys through the JSON gateway."""

import json
from base64 import b64encode
from urllib.request import Request, urlopen


def gateway(url, path, body):
    with urlopen(Request(f"{url}/v3/{path}", json.dumps(body).encode())) as response:
        return json.load(response)


def encoded(**fields):
    return {name: b64encode(text.encode()).decode() for name, text in fields.items()}


def fill(url, prefix, count, lease=0):
    puts = [{"request_put": encoded(key=f"{prefix}{n}") | {"lease": lease}} for n in range(count)]
    gateway(url, "kv/txn", {"success": puts})
