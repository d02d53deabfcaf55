"""Runs random histories whose sizes and counts are near the real thresholds."""

from random import Random

from etcdpy.mvcc import command
from etcdpy.mvcc.auth.requests import Action, UserRequest
from etcdpy.mvcc.command import Command
from etcdpy.pb import rpc_pb2
from tests.mvcc.twins import SOAK_FACTOR, Twins, compare_all
from tests.sizes.draws import draw_bytes, draw_count, filled
from tests.sizes.round_trips import check_round_trips
from tests.sizes.writes import SHAPES, Reach, Write, large_at_the_seam

SEEDS = 16 * SOAK_FACTOR
SERIES = 3  # series of writes in one history
REACH = Reach(key_count=1_024, request_count=256) if SOAK_FACTOR == 1 else Reach()


def send(twins: Twins, write: Write) -> None:
    model = twins.model
    on_model = {
        command.PUT: model.put,
        command.DELETE_RANGE: model.delete_range,
        command.TXN: model.txn,
        command.COMPACT: model.compact,
        command.LEASE_GRANT: model.grant,
    }
    twins.write(write.kind, write.request, on_model[write.kind])


def add_roles(twins: Twins, random: Random) -> None:
    """Add a random number of roles whose permissions add up to a random size."""
    count = draw_count(random, REACH.request_count)
    size = draw_bytes(random, REACH.value_bytes) // count
    for number in range(count):
        role = b"role %d" % number
        grant = UserRequest(Action.GRANT, role=role)
        grant.has_grant, grant.key = True, filled(random, size, b"k")
        for request in (UserRequest(Action.ADD_ROLE, role=role), grant):
            log = twins.session.log
            log.append(Command(command.USERS, request).encode())
            twins.session.replay(log[-1], len(log))


def run(seed: int) -> None:
    random = Random(f"{seed}/sizes")
    twins = Twins(seed, slice_sizes=(500,))
    if random.random() < 0.25:
        add_roles(twins, random)
        check_round_trips(twins.session.keys)
    for _ in range(SERIES):
        for write in random.choice(SHAPES)(random, REACH):
            send(twins, write)
        if random.random() < 0.5:  # then the history begins with the last of these writes
            compaction = rpc_pb2.CompactionRequest(revision=twins.model.revision)
            send(twins, Write(command.COMPACT, compaction))
            twins.session.keys.sweeper.sweep(random.choice([1, 1 << 30]))
        check_round_trips(twins.session.keys)
        for _ in range(random.randrange(6)):
            twins.step()
    if random.random() < 0.25:
        for write in large_at_the_seam(random, draw_bytes(random, REACH.value_bytes)):
            send(twins, write)
    compare_all(twins)
