"""Runs etcdctl and sends HTTP requests with credentials, for tests of authentication."""

import gc
import json
from base64 import b64encode

from etcdpy.cli.etcdctl import etcdctl as command_line
from etcdpy.cli.etcdctl.v2 import etcdctl as v2_command_line
from tests.cli.etcdctl.in_process import run

FAST_HASHES = ("--bcrypt-cost", "4")


def basic(login):
    return f"Basic {b64encode(login.encode()).decode()}"


def http(member, method, path, body=None, authorization=""):
    headers = {"Content-Type": "application/json"}
    if authorization:
        headers["Authorization"] = authorization
    with member.connect() as connection:
        return connection.request(method, path, None if body is None else json.dumps(body), headers)


def etcdctl(member, *words, api="3"):
    """Return the exit code, stdout and stderr."""
    flags = [f"--endpoints={member.client_url}"]
    main = (v2_command_line if api == "2" else command_line).main
    code, out, err = run([*flags, *map(str, words)], {"ETCDCTL_API": api}, b"", "/", main)
    gc.collect()  # else the socket that is left open is held against a later test
    return code, out.decode(), err.decode()


def succeed(member, *words, api="3"):
    code, out, err = etcdctl(member, *words, api=api)
    assert code == 0, (words, err)
    return out
