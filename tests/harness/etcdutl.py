"""Runs etcdpy's `etcdutl`."""

from etcdpy.cli.etcdctl import etcdutl as utl
from tests.cli.etcdctl.in_process import run

CLEAN = (0, "No custom content found in v2store.\n", "")


def etcdutl(*words: object) -> tuple[int, str, str]:
    code, out, err = run(list(map(str, words)), {}, b"", "/", main=utl.main)
    return code, out.decode(), err.decode()
