"""The steps in the life of a Patroni cluster: bootstrap, replication, switchover and failover."""

from tests.acceptance.patroni import BOOT_DEADLINE_S, Pair
from tests.harness.deadlines import DEADLINE_S

TABLE = "CREATE TABLE seen (value int PRIMARY KEY)"


def insert(value: int) -> str:
    return f"INSERT INTO seen VALUES ({value}) ON CONFLICT DO NOTHING"


def bootstrap(pair: Pair) -> None:
    """Start the primary, and create the first database."""
    pair.primary.launch()
    pair.primary.wait_role("primary", BOOT_DEADLINE_S)
    pair.primary.database.execute(TABLE)
    pair.primary.database.execute(insert(1))


def follow(pair: Pair, values: list[int]) -> None:
    """Start the replica if necessary, and wait until it has these values."""
    replica = pair.replica
    if not replica.is_running:
        replica.launch()
    replica.wait_role("replica", BOOT_DEADLINE_S)
    replica.wait(lambda: replica.database.values() == values, DEADLINE_S, f"{values} copied")


def switch_over(pair: Pair) -> None:
    """Swap the roles of the two nodes, as an operator would."""
    order = f'{{"leader": "{pair.primary.name}", "candidate": "{pair.replica.name}"}}'
    response = pair.primary.request("POST", "/switchover", order)
    assert response is not None
    assert response.status == 200, response.body
    pair.swap()
    pair.primary.wait_until_accepts(insert(2), DEADLINE_S)


def fail_over(pair: Pair, value: int) -> None:
    """Kill the primary, and wait until the other node accepts writes."""
    pair.primary.kill()
    pair.swap()
    pair.primary.wait_until_accepts(insert(value), DEADLINE_S)
