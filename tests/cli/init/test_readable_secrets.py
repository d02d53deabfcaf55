"""`etcdpy install` notices a copy of the folder that has lost its permissions."""

import subprocess

import pytest

pytestmark = pytest.mark.slow


def test_readable_secrets_get_a_warning_whose_remedy_works(machine):
    subprocess.run(["sh", "-ec", "cp -r prod/db1 'a b'; chmod -R a+rX 'a b'"], check=True)
    warning = machine.install("a b").splitlines()[0]
    assert warning.startswith("Warning: the secrets in a b are readable")
    subprocess.run(["sh", "-ec", warning.rpartition(": ")[2]], check=True)
    assert "readable" not in machine.install("a b")
