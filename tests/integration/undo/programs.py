"""An application whose programs write and delete keys on purpose."""

from collections.abc import Callable
from itertools import count
from random import Random

from etcdpy.tree.command import CommandKind
from tests.integration.undo.history import LONG_TTL_S, SHORT_TTL_S, Client, Program

#: What a shell, a URL, a terminal or the commands' own output treats specially.
SPECIAL = (
    *(bytes([one]) for one in b" \t\n\r'\"\\$`!*?[]{}()<>|&;#~%+=:,-_@^\x1b\x7f\x01\xff\x80"),
    *(one.encode() for one in ("é", "\u202e", "\u2028", "\ufffd", "\xa0", "😀")),
    *(b"..", b"--", b"$(x)", b"$HOME", b"\\n", b"\\x41", b"%2F", b"%s", b"\n! ", b": skipped"),
)


class Application:
    """The keys under `root` in one API. No program begins anything after `end_s`."""

    def __init__(self, client: Client, random: Random, end_s: float) -> None:
        self.client = client
        self.random = random
        self.end_s = end_s
        self._numbers = count()
        self._oddness = random.choice([0, 0.3, 0.9])
        # The operator types the root, and an argument cannot hold a NUL.
        self.root = self.name(b"app").replace(b"\0", b"") + b"/"
        if client.api == 2 or random.random() < 0.8:
            self.root = b"/" + self.root
        self.config = self.root + (self.name(b"config") + b"/") * (random.random() < 0.6)
        self.groups = [
            self.config + self.name(b"team") + b"/" for _ in range(random.choice([2, 4, 12]))
        ]
        self.settings = [
            group + self.name(b"key") for group in self.groups for _ in range(random.randint(3, 5))
        ]
        self.locks, self.queue, self.services, self.tokens = (
            self.root + self.name(stem) + b"/" for stem in (b"lock", b"queue", b"service", b"token")
        )
        self.users, self.hosts, self.results = (
            self.root + self.name(stem) + b"/" for stem in (b"users", b"hosts", b"results")
        )
        #: The keys that nothing but an accident deletes, by directory.
        self.records = {
            directory: [directory + self.name(b"id") for _ in range(random.choice([4, 12, 40]))]
            for directory in (self.users, self.hosts)
        }
        bank = random.choice([self.config + self.name(b"bank") + b"/", self.groups[0]])
        self.accounts = [bank + self.name(b"account") for _ in range(random.choice([4, 30]))]
        self.counter = self.root + self.name(b"counter")
        self.instances: dict[bytes, int] = {}  # the directories of the lasting ones, and leases

    def name(self, stem: bytes) -> bytes:
        """Return a new name, which may have special characters at either end."""
        ends = [
            b"".join(self.random.choices([*SPECIAL, b"\0"], k=self.random.randint(0, 2)))
            * (self.random.random() < self._oddness)
            for _ in range(2)
        ]
        return b"%b%b%d%b" % (ends[0], stem, next(self._numbers), ends[1])

    def value(self) -> bytes:
        return b"value %d" % next(self._numbers)

    def transfer(self) -> None:
        """Change two or three accounts at once, after comparing them."""
        keys = self.random.sample(self.accounts, self.random.choice([2, 2, 3]))
        if all(map(self.client.has, keys)):
            self.client.swap({key: self.value() for key in keys})

    def start(self) -> None:
        """Write the settings, and start a drawn set of programs."""
        history = self.client.history
        random = self.random
        history.start(self._install())
        programs: list[Callable[[], Program]] = [self._lock, self._session, self._jobs]
        programs += [self._count, self._change_settings, self._issue_tokens]
        programs += [self._sign_up, self._churn, self._keep_transferring]
        for program in programs:
            if random.random() < 0.7:
                history.start(program(), random.uniform(1, 20))
        for _ in range(random.randint(1, 3)):
            history.start(self._register(), random.uniform(1, 20))
        for _ in range(random.randint(0, 2)):
            history.start(self._register_and_crash(), random.uniform(1, self.end_s))

    def _is_running(self) -> bool:
        return self.client.history.now_s < self.end_s

    def _install(self) -> Program:
        for keys in (self.settings, self.accounts, *self.records.values()):
            for key in keys:
                self.client.put(key, self.value())
                yield 0.005

    def _sign_up(self) -> Program:
        """Add a user now and then, and three more after the last accident."""
        pace_s = self.random.choice([8, 40, 200])
        while self.client.history.now_s < self.end_s - 2:
            self.client.put(self.users + self.name(b"id"), self.value())
            yield min(self.random.uniform(1, pace_s), self.end_s - self.client.history.now_s)
        for _ in range(3):
            self.client.put(self.users + self.name(b"id"), self.value())
            yield self.random.uniform(0.1, 3)

    def _churn(self) -> Program:
        """Let hosts come and go beside those that stay, with no lease and no comparison."""
        pace_s = self.random.choice([3, 10, 30])
        while self._is_running():
            key = self.hosts + self.name(b"id")
            self.client.put(key, self.value())
            yield self.random.uniform(0.1, pace_s)
            self.client.delete(key)
            yield self.random.uniform(0.1, pace_s)

    def _keep_transferring(self) -> Program:
        pace_s = self.random.choice([2, 8])
        while self._is_running():
            self.transfer()
            yield self.random.uniform(0.1, pace_s)

    def _lock(self) -> Program:
        """Lock and unlock, with one lease throughout."""
        client = self.client
        random = self.random
        lease = client.grant(LONG_TTL_S)
        pace_s = random.choice([2, 6, 30])
        key = self.locks + (b"%x" % lease if lease else b"mutex")
        while self._is_running():
            owner = self.value()
            client.create(key, owner, lease=lease, ttl_s=LONG_TTL_S)
            yield random.uniform(0.1, pace_s)
            if self._is_running():
                client.delete(key, if_value=owner if client.api == 2 else None)
                yield random.uniform(0.1, pace_s)

    def _session(self) -> Program:
        """Take a lock in a new session, and release it by closing the session."""
        client = self.client
        random = self.random
        while self._is_running():
            lease = client.grant(LONG_TTL_S)
            key = self.locks + (b"%x" % lease if lease else self.name(b"session"))
            client.create(key, b"", lease=lease, ttl_s=LONG_TTL_S)
            yield random.uniform(1, 20)
            if lease:
                client.revoke(lease)
            else:
                client.delete(key)
            yield random.uniform(1, 20)

    def _jobs(self) -> Program:
        """Keep a backlog, and finish the oldest job, even if it is deleted in the meantime.

        A worker may finish a job with one request that also replaces its last result.
        """
        client = self.client
        random = self.random
        backlog = random.choice([1, 4, 15])
        pace_s = random.choice([1, 3, 10])
        is_careful = random.random() < 0.5
        jobs = list[tuple[bytes, bytes]]()
        result = self.results + self.name(b"last") if random.random() < 0.5 else b""
        while self._is_running():
            jobs = [job for job in jobs if client.has(job[0])]
            if len(jobs) <= backlog // 2:
                for value in [self.value() for _ in range(backlog - len(jobs))]:
                    jobs.append((client.append(self.queue, value), value))
            key, value = jobs.pop(0)
            yield random.uniform(0.1, pace_s)
            if result and client.has(key):
                client.swap({key: None, result: value})
            else:
                client.delete(key, if_value=value if is_careful else None)

    def _count(self) -> Program:
        pace_s = self.random.choice([2, 10])
        while self._is_running():
            self.client.put(self.counter, b"%d" % next(self._numbers))
            yield self.random.uniform(0.2, pace_s)

    def _change_settings(self) -> Program:
        while self._is_running():
            self.client.put(self.random.choice(self.settings), self.value())
            yield self.random.uniform(1, 40)

    def _issue_tokens(self) -> Program:
        tokens = [self.tokens + self.name(b"token") for _ in range(4)]
        for token in tokens:
            self.client.put(token, self.value())
        for token in tokens:
            pause_s = self.random.uniform(10, 100)
            if self.client.history.now_s + pause_s >= self.end_s:
                return
            yield pause_s
            self.client.delete(token)

    def _register(self) -> Program:
        """Keep an instance's keys alive. In v2, a failed refresh makes it register again."""
        client = self.client
        random = self.random
        directory = self.services + self.name(b"instance") + b"/"
        values = {directory + self.name(b"port"): self.value() for _ in range(random.randint(1, 4))}
        lease = self.instances[directory] = client.grant(LONG_TTL_S)
        expiring = [directory] if client.api == 2 and random.random() < 0.5 else list(values)
        if directory in expiring:
            client.create(directory, b"", ttl_s=LONG_TTL_S)
        for key, value in values.items():
            client.put(key, value, lease=lease, ttl_s=LONG_TTL_S * (key in expiring))
        pace_s = random.choice([15, 60])
        yield pace_s
        while client.api == 2 and self._is_running():
            for key in expiring:
                client.send_v2(CommandKind.UPDATE, key, LONG_TTL_S, is_refresh=True)
                if not client.has(key):
                    client.create(key, values.get(key, b""), ttl_s=LONG_TTL_S)
            yield pace_s

    def _register_and_crash(self) -> Program:
        client = self.client
        lease = client.grant(SHORT_TTL_S)
        client.put(self.services + self.name(b"crashed"), b"", lease=lease, ttl_s=SHORT_TTL_S)
        yield SHORT_TTL_S
        if lease:
            client.expire(lease)
