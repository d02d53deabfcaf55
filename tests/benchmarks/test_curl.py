"""The requests of curl succeed on each server, and TLS is measured with OpenSSL's defaults."""

import subprocess
import sys

import pytest

from benchmarks import curl
from benchmarks.contenders import Contender
from tests.harness.process import ROOT, Kind

pytestmark = pytest.mark.soak

P384 = """openssl_conf = init
[init]
ssl_conf = ssl
[ssl]
system_default = defaults
[defaults]
Groups = P-384:X25519
"""


@pytest.mark.parametrize("case", curl.CASES, ids=lambda case: case.name)
def test_each_case_succeeds_on_each_server(case, tmp_path):
    contenders = [Contender(kind, kind) for kind in Kind if kind.is_present()]
    samples = curl.measure_case(case, contenders, tmp_path, 2, 0.05)
    each_round = [(one.name, unit) for one in contenders for unit in ("req/s", "cpu us each")]
    assert [(one.server, one.unit) for one in samples] == each_round * 2


@pytest.mark.parametrize("is_chosen", [False, True])
def test_the_key_exchange_is_the_default_unless_the_caller_names_a_file(
    is_chosen, tmp_path, monkeypatch
):
    (tmp_path / "openssl.cnf").write_text(P384)
    monkeypatch.delenv("OPENSSL_CONF", raising=False)
    if is_chosen:
        monkeypatch.setenv("OPENSSL_CONF", str(tmp_path / "openssl.cnf"))
    code = "from benchmarks.key_exchange import *; restart_with_defaults(); print(find_preferred())"
    found = subprocess.check_output([sys.executable, "-c", code], cwd=ROOT, text=True)
    assert found.startswith("P-384" if is_chosen else "X25519")
