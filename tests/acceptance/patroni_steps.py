"""The steps in the life of a Patroni cluster: bootstrap, replication, switchover and failover."""

from tests.acceptance.patroni import BOOT_DEADLINE_S, FAILOVER_DEADLINE_S, Pair

TABLE = "CREATE TABLE seen (value int PRIMARY KEY)"


def insert(value: int) -> str:
    return f"INSERT INTO seen VALUES ({value}) ON CONFLICT DO NOTHING"


def bootstrap(pair: Pair) -> None:
    """Make the first database."""
    pair.primary.launch()
    pair.primary.wait_role("primary", BOOT_DEADLINE_S)
    pair.primary.database.ask(TABLE)
    pair.primary.database.ask(insert(1))


def follow(pair: Pair, values: list[int]) -> None:
    """Start the other node if it does not run, and wait until it has what the primary has."""
    replica = pair.replica
    if not replica.is_running:
        replica.launch()
    replica.wait_role("replica", BOOT_DEADLINE_S)
    replica.wait(
        lambda: replica.database.values() == values, FAILOVER_DEADLINE_S, f"{values} copied"
    )


def switch_over(pair: Pair) -> None:
    """Have the two change their roles, as an operator does."""
    order = f'{{"leader": "{pair.primary.name}", "candidate": "{pair.replica.name}"}}'
    answer = pair.primary.ask("POST", "/switchover", order)
    assert answer is not None
    assert answer.status == 200, answer.body
    pair.swap()
    pair.primary.wait_takes(insert(2), FAILOVER_DEADLINE_S)


def fail_over(pair: Pair, value: int) -> None:
    """Lose the primary's machine and wait until the other takes writes."""
    pair.primary.kill()
    pair.swap()
    pair.primary.wait_takes(insert(value), FAILOVER_DEADLINE_S)
