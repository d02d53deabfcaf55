"""`etcdctl` with TLS: the certificates that it accepts, and its errors for unusable files."""

import gc
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cli.etcdctl.in_process import run
from tests.harness.process import Kind
from tests.harness.secure import Files, SecureMember

pytestmark = [
    pytest.mark.filterwarnings("ignore::ResourceWarning"),
    pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning"),
]


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Files:
    return Files.make(tmp_path_factory.mktemp("files"))


@pytest.fixture(scope="module")
def member(files: Files, tmp_path_factory: pytest.TempPathFactory) -> Iterator[SecureMember]:
    directory = tmp_path_factory.mktemp("member")
    with SecureMember(Kind.ETCDPY, directory, *files.flags(), tls=files.context()) as one:
        yield one.start()


def get(member: SecureMember, *flags: str | Path) -> tuple[int, str]:
    """Get a key, and return the exit code and stderr."""
    args = ["get", "k", f"--endpoints={member.client_url}"]
    code, _, err = run([*args, *map(str, flags)], {"PATH": os.environ["PATH"]}, b"", "/")
    gc.collect()  # otherwise a later test is blamed for the socket left open
    return code, err.decode()


def test_the_server_certificate_is_verified(member: SecureMember, files: Files) -> None:
    own = (f"--cert={files.client.cert}", f"--key={files.client.key}")
    assert get(member, f"--cacert={files.authority.path}", *own) == (0, "")
    assert get(member, "--insecure-skip-tls-verify", *own) == (0, "")
    assert get(member, *own) == (
        2,
        f"etcdctl: {member.client_url}: certificate signed by an unknown authority:"
        " pass the CA file with --cacert\n"
        "Error: context deadline exceeded\n",
    )


def test_a_request_over_tls_does_not_import_logging(member: SecureMember, files: Files) -> None:
    """That import would delay every command."""
    command = [sys.executable, "-X", "importtime", "-m", "etcdpy.cli.etcdctl", "get", "k"]
    command += [f"--endpoints={member.client_url}", f"--cacert={files.authority.path}"]
    command += [f"--cert={files.client.cert}", f"--key={files.client.key}", "--command-timeout=1m"]
    imports = subprocess.run(command, capture_output=True, text=True, check=True).stderr.split()
    assert "ssl" in imports
    assert "logging" not in imports


def test_a_missing_client_certificate_or_https_scheme_is_explained(
    member: SecureMember, files: Files
) -> None:
    code, text = get(member, f"--cacert={files.authority.path}")
    assert (code, "pass --cert and --key" in text) == (2, True)
    args = ["get", "k", f"--endpoints=127.0.0.1:{member.client_port}"]
    code, _, err = run(args, {}, b"", "/")
    assert (code, b"requires TLS: use https://" in err) == (2, True)
    gc.collect()


def test_a_key_that_does_not_match_its_certificate_is_rejected(
    member: SecureMember, files: Files
) -> None:
    flags = (f"--cert={files.client.cert}", f"--key={files.server.key}")
    code, text = get(member, *flags)
    assert code == 128
    assert text.startswith("Error: tls: private key does not match public key")
