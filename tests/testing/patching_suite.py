"""A user's tests that patch their process. `test_patches.py` runs them in a new interpreter."""

import os
import time

import psutil
import pytest
import time_machine
from aioresponses import aioresponses
from freezegun import freeze_time
from pyfakefs.fake_filesystem_unittest import Patcher

import etcdpy
from etcdpy.testing import Etcd


@pytest.mark.parametrize("fake", [freeze_time, lambda day: time_machine.travel(day, tick=False)])
def test_a_server_starts_while_the_time_is_faked(fake):
    with fake("2001-01-01"), Etcd(tls=True) as etcd:
        lease = etcd.client.lease(60)
        etcd.advance(61)
        assert lease.is_lost
    with fake("2001-01-01"), etcdpy.Server() as server:
        assert not server.join(0.01)


@pytest.mark.etcd(process=True, client_certs=True, users={"alice": "secret"})
def test_all_faults_work_in_a_child_process(etcd_cluster):
    cluster = etcd_cluster
    client = etcd_cluster.connect(user="alice")
    (child,) = psutil.Process().children()
    assert child.net_connections()
    with aioresponses() as mocked, freeze_time("2001-01-01"):
        client.put("a", "1")
        cluster.kill(old := cluster.leader)
        assert cluster.leader is not old
        cluster.restart(old)
        cluster.pause(old)
        cluster.partition(cluster.leader)
        with pytest.raises(etcdpy.ServerError, match="no majority"):
            cluster.wait_for_leader()
        cluster.resume(old)
        cluster.heal()
        cluster.wipe(old)
        cluster.wait_for_repair(old)
        assert cluster.connect(member=old).get("a").value == b"1"
    assert not mocked.requests
    cluster.stop()
    assert not child.is_running()
    assert not old.data_dir.exists()


def use_with_fake_files(etcd, fs):
    fs.create_file("/only/fake")
    etcd.client.put("a", "1", lease=etcd.client.lease(60))
    etcd.restart()
    assert etcd.client.get("a").value == b"1"
    etcd.advance(3600)
    assert etcd.client.get("a") is None
    assert os.path.exists("/only/fake")


def test_pyfakefs_before_the_server(fs, etcd):
    use_with_fake_files(etcd, fs)


def test_pyfakefs_after_the_server(etcd, fs):
    use_with_fake_files(etcd, fs)


def test_pyfakefs_is_named_in_the_error():
    with Patcher(), pytest.raises(etcdpy.ServerError, match=r"pyfakefs.*process=True"):
        etcdpy.Server().start()


def test_errors_of_the_child_process_reach_the_test():
    with pytest.raises(etcdpy.ConfigError, match="unknown setting 'nonsense'"):
        Etcd(process=True, nonsense=1).start()
    assert not psutil.Process().children()
    etcd = Etcd(process=True)
    etcd.start()
    psutil.Process().children()[0].terminate()
    while psutil.Process().children()[0].status() != psutil.STATUS_ZOMBIE:
        time.sleep(0.01)
    with pytest.raises(etcdpy.ServerError, match="process has exited"):
        etcd.stop()
