"""A scene with pools, rate limits, coalescing and jitter.

As in `operated_scenes`, the `early` changes end up in a checkpoint, and the `late` ones only in the
log.
"""

from pathlib import Path

from .harness import Client, Clock, Host, Server, wait_until
from .operated_scenes import FOREVER, Secrets, single_flags, single_operator

# The tubes of a pool, with their numbers of jobs.
SHOPS = {"small": 3, "large": 9, "other": 4}
BURST = 2


def pools(program: str, home: Path) -> Secrets:
    """A single server whose pools are in the middle of a round."""
    operator = single_operator(program, home, Clock(home).variables)
    server = Server(program, home / "1", single_flags(home), operator.variables)
    for name in ("early", "late"):
        begin_round(operator, server.client(), name)
        limit_rates(operator, server.client(), name)
        coalesce(operator, server.client(), name)
        back_off(operator, server.client(), name)
        if name == "early":
            # A backup forces a checkpoint.
            operator.run("backup", "--to", str(home / "backup"))
    server.kill()
    return {}


def begin_round(operator: Host, client: Client, name: str) -> None:
    """The tube with a weight is left in the middle of its second turn."""
    pool = f"{name}-orders"
    operator.run("tube", "set", f"{pool}.*", f"pool={pool}", "max_reserved=1")
    operator.run("tube", "set", f"{pool}.large", "weight=3", "--inherit")
    for shop, jobs in SHOPS.items():
        fill(client, f"{pool}.{shop}", jobs)
    take(client, pool, 5)


def limit_rates(operator: Host, client: Client, name: str) -> None:
    """Whether a used-up rate has recovered depends on the day, so only a fast one is used here."""
    operator.run("tube", "set", f"{name}-sms", "rate=1/h", f"burst={BURST}")
    fill(client, f"{name}-sms", BURST + 2)
    operator.run("tube", "set", f"{name}-push", "rate=1/s", f"burst={BURST}")
    fill(client, f"{name}-push", BURST + 2)
    take(client, f"{name}-push", BURST)


def coalesce(operator: Host, client: Client, name: str) -> None:
    operator.run("tube", "set", f"{name}-reindex.*", f"pool={name}-reindex", "coalesce=true")
    assert len(set(fill(client, f"{name}-reindex.stored", 2))) == 1


def back_off(operator: Host, client: Client, name: str) -> None:
    """A failed job whose delay has jitter."""
    operator.run("tube", "set", f"{name}-sync", f"backoff={FOREVER}", "jitter=20%")
    [job] = fill(client, f"{name}-sync", 1)
    client.expect("RESERVED .*", f"reserve-job {job}")
    client.close()

    def is_delayed() -> bool:
        return operator.run("tube", "job", str(job))["job"]["state"] == "delayed"

    wait_until(f"job {job} is delayed", is_delayed)


def fill(client: Client, tube: str, jobs: int) -> list[int]:
    client.expect(f"USING {tube}", f"use {tube}")
    return [client.put(9, 0, 600, f"{tube} {at}".encode()) for at in range(jobs)]


def take(client: Client, tube: str, jobs: int) -> None:
    client.expect("WATCHING 2", f"watch {tube}")
    for _ in range(jobs):
        job = client.expect(r"RESERVED \d+ \d+", "reserve-with-timeout 0").split()[1]
        client.expect("DELETED", f"delete {job}")
