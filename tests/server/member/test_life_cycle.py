"""When a member is followed by another one, and what its host hears of that and of the locks."""

import asyncio
from unittest.mock import Mock, call

import pytest

from etcdpy.base.errors import FatalError, RemovedError
from etcdpy.server.healing.join_protocol import Loss
from etcdpy.server.member import life_cycle, repair
from etcdpy.server.member.life_cycle import Host, run_members
from etcdpy.server.member.servers import Listeners
from etcdpy.server.start.directory import Need

REMOVED = Need(Loss.REMOVED)


class RecordingHost(Host):
    """Ends each member with the next of `endings`, which is an error or None."""

    def __init__(self, *endings):
        self.events, self.endings, self.files_class = [], list(endings), Mock

    def listen(self, stack):
        stack.callback(self.events.append, "closed")
        return Listeners([], [])

    def execute(self, run):
        async def steps():
            if start := await run.load():
                await run.serve(start, 1)

        asyncio.run(steps())

    async def serve(self, member, listeners):
        self.events.append("served")
        if error := self.endings.pop(0):
            raise error

    def on_locked(self, locks):
        self.events.append(f"+{locks[0]}")

    def on_unlocking(self, locks):
        self.events.append(f"-{locks[0]}")

    def on_repair(self):
        self.events.append("repair")


@pytest.fixture
def startup(monkeypatch):
    """Replace the steps that need a disk or a network."""
    startup = Mock(needs=[])
    startup.open_data_dir.return_value.locks = [7]

    class Starter:
        def __init__(self, _config, site, need):
            startup.needs.append(need)
            self.site = site

        async def run(self):
            if startup.needs[-1] is REMOVED:
                with self.site.lock():
                    raise RemovedError("removed")
            return self.site.open()

    monkeypatch.setattr(life_cycle, "startup", startup)
    monkeypatch.setattr(life_cycle, "Member", Mock())
    monkeypatch.setattr(life_cycle, "lock_directory", lambda *_: 8)
    monkeypatch.setattr(life_cycle, "Starter", Starter)
    monkeypatch.setattr(repair, "find_need_of", startup.find_need_of)
    return startup


def config_of(*, repairs_itself):
    return Mock(
        repairs_itself=repairs_itself,
        unsafe_no_fsync=False,
        data_dir="d",
        wal_dir="",
        root_password_file="",
        root_password_variable=None,
    )


def test_each_need_starts_a_new_member_after_the_old_one_is_closed(startup):
    host = RecordingHost(FatalError("damage"), None)
    files = Mock()
    host.files_class = lambda: files
    startup.find_need_of.side_effect = ["damaged", REMOVED]
    run_members(config_of(repairs_itself=True), host)
    assert " ".join(host.events) == 2 * "+7 served -7 closed repair " + "+8 -8 closed"
    assert startup.needs == [None, "damaged", REMOVED]
    assert startup.check_directories.call_count == 2
    assert startup.open_data_dir().close.call_count == 2
    assert files.close.mock_calls == [call(8)]
    files.reserves.locate.assert_called_once()


@pytest.mark.parametrize(
    ("repairs_itself", "is_stopping", "need"),
    [(False, False, "damaged"), (True, True, "damaged"), (True, False, None)],
)
def test_an_error_is_raised_unless_a_repair_follows(startup, repairs_itself, is_stopping, need):
    host = RecordingHost(FatalError("damage"))
    host.is_stopping = is_stopping
    startup.find_need_of.return_value = need
    with pytest.raises(FatalError, match="damage"):
        run_members(config_of(repairs_itself=repairs_itself), host)
    assert host.events == ["+7", "served", "-7", "closed"]
