"""Runs a test with each implementation of verified connections."""

import pytest

from etcdpy.http.tls import libssl


@pytest.fixture(params=["ssl", "pyOpenSSL"])
def implementation(request, monkeypatch):
    """pyOpenSSL is used where Python hides its OpenSSL library."""
    if request.param == "pyOpenSSL":
        monkeypatch.setattr(libssl, "find_libssl", lambda: None)
    elif libssl.find_libssl() is None:
        pytest.skip("this Python hides its OpenSSL library")
    return request.param
