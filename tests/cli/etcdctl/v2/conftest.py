"""Fixtures that run our v2 etcdctl against an etcdpy member."""

import pytest

from tests.cli.etcdctl.v2.our_etcdctl import OurCtl
from tests.conformance.etcdctl_suite import Ctl
from tests.harness.process import Kind, Member


@pytest.fixture(scope="module")
def kind() -> Kind:
    return Kind.ETCDPY


@pytest.fixture
def ctl(member: Member) -> Ctl:
    return OurCtl(member)
