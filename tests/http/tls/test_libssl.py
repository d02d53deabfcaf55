"""The callbacks in OpenSSL are registered once per process."""

import subprocess
import sys

import pytest

from etcdpy.http.tls.libssl import find_libssl
from tests.harness.process import ROOT

#: Loading the library is slowed down, so that all threads need it before it is ready.
PROGRAM = """
import ctypes, gc, ssl, time
from concurrent.futures import ThreadPoolExecutor

load = ctypes.CDLL
ctypes.CDLL = lambda *words: time.sleep(0.05) or load(*words)

def find(_):
    from etcdpy.http.tls.libssl import find_libssl
    return find_libssl()

with ThreadPoolExecutor(3) as pool:
    (library,) = {*pool.map(find, range(3))}
gc.collect()
assert library.create_context(ssl.SSLContext, ssl.PROTOCOL_TLS_CLIENT)
"""


@pytest.mark.skipif(find_libssl() is None, reason="this Python hides its OpenSSL library")
def test_threads_that_start_together_share_one_instance() -> None:
    """OpenSSL would call the freed callback of a second one, and crash the process."""
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM], cwd=ROOT, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
