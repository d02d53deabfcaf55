"""Runs the conformance tests of etcd's v2 etcdctl with ours.

It also compares the output of both for long sessions, each against a new etcdpy member.
"""

import re

import pytest

from tests.cli.etcdctl.v2.our_etcdctl import OurCtl
from tests.conformance.auth_session import printed
from tests.conformance.etcdctl_suite import (
    Ctl,
    TestCluster,
    TestDirectories,
    TestKeys,
    TestOutput,
    TestWatch,
    single_member_transcript,
)
from tests.harness.patient_etcdctl import PATIENT_FLAGS
from tests.harness.process import Launcher
from tests.harness.reference import Trait, lacks

__all__ = ["TestCluster", "TestDirectories", "TestKeys", "TestOutput", "TestWatch"]

pytest_plugins = ("tests.harness.plugin",)

#: Output that only etcd's etcdctl has: errors from stty, an extra space before the roles, and a
#: user that it creates when changing an unknown user's password.
_ONLY_THEIRS = re.compile(r"stty: .*\n|(?<=Roles:) (?= )|^nobody\n", re.MULTILINE)

#: Output that only our etcdctl has: the valid commands after an unknown one.
_ONLY_OURS = re.compile(r"^unknown command .*; its commands are: .*\n", re.MULTILINE)

_INDEX = re.compile(r"\[\d+\]$", re.MULTILINE)  # creating that user shifts the index


def without_help(text: str) -> str:
    """Return a text without the trailing help, which differs between the programs."""
    return text.partition("NAME:\n")[0]


def test_users_have_the_permissions_of_their_roles(launch_etcdpy: Launcher) -> None:
    ctl = OurCtl(launch_etcdpy().start(), *PATIENT_FLAGS["2"])
    assert ctl("user", "add", "root:pw") == "User root created\n"
    assert ctl("user", "add", "ann:pw") == "User ann created\n"
    ctl("role", "add", "reader")
    ctl("role", "grant", "reader", "--path", "/a", "--read")
    ctl("user", "grant", "ann", "--roles", "reader")
    ctl("set", "/a", "1")
    enabled = ctl.run("auth", "enable")
    assert (enabled.code, enabled.out) == (0, "Authentication Enabled\n")
    assert enabled.err == ""
    ctl("-u", "root:pw", "role", "revoke", "guest", "--path", "/*", "--readwrite")
    assert ctl("-u", "ann:pw", "get", "/a") == "1\n"
    assert ctl.run("-u", "ann:pw", "set", "/a", "2").code == 4
    assert ctl.run("get", "/a").code == 4


@pytest.mark.parametrize("line", ["get", "set /a", "exec-watch /a"])
def test_a_missing_argument_has_its_own_exit_code(ctl: Ctl, line: str) -> None:
    assert ctl.run(*line.split()).code == 128


@pytest.mark.soak
@pytest.mark.needs("etcdctl")
def test_a_session_prints_the_same_as_with_etcdctl(launch_etcdpy: Launcher) -> None:
    theirs, ours = (
        single_member_transcript(program(launch_etcdpy().start(), *PATIENT_FLAGS["2"]))
        for program in (Ctl, OurCtl)
    )
    if lacks(Trait.ARGUMENTS_CODE):
        ours = [text.replace(" -> 128\n", " -> 1\n") for text in ours]
    for expected, found in zip(theirs, ours, strict=True):
        assert without_help(_ONLY_OURS.sub("", found)) == without_help(expected)


@pytest.mark.soak
@pytest.mark.needs("etcdctl")
def test_users_are_managed_as_with_etcdctl(launch_etcdpy: Launcher) -> None:
    theirs, ours = (
        printed(program(launch_etcdpy().start(), *PATIENT_FLAGS["2"])) for program in (Ctl, OurCtl)
    )
    for wanted, found in zip(theirs, ours, strict=True):
        if not wanted.startswith("user passwd nobody"):  # etcd's creates the user
            expected = without_help(_ONLY_THEIRS.sub("", wanted))
            assert _INDEX.sub("", without_help(found)) == _INDEX.sub("", expected)
