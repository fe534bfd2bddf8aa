"""Scenes with pools, rate limits, coalescing and jitter.

As in `operated_scenes`, the `early` changes end up in a checkpoint, and the `late` ones only in the
log.
"""

from pathlib import Path

from .harness import LONG, Client, Clock, Host, Server, wait_until
from .operated_scenes import FOREVER, Secrets, single_flags, single_operator

# The tubes of a pool, with their numbers of jobs.
SHOPS = {"small": 3, "large": 9, "other": 4}
BURST = 2
# The jobs of each tube in a pool that shares its workers.
SHARED_JOBS = 10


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


def shared(program: str, home: Path) -> Secrets:
    """A single server whose pools share their workers, in the middle of a round and with reserved jobs."""
    operator = single_operator(program, home, Clock(home).variables)
    server = Server(program, home / "1", single_flags(home), operator.variables)
    workers = []
    for name in ("early", "late"):
        workers += share_workers(operator, server, f"{name}-orders")
        if name == "early":
            # A backup forces a checkpoint.
            operator.run("backup", "--to", str(home / "backup"))
    # These are only in the log, but their order follows from the reserved jobs in the checkpoint.
    assert take(server.client(), "early-orders", 2) == ["early-orders.other"] * 2
    assert server.client().fields("stats", "current-jobs-reserved") == f"current-jobs-reserved={len(workers)}"
    server.kill()
    return {}


def share_workers(operator: Host, server: Server, pool: str) -> list[Client]:
    """Returns two workers, which hold a job of `large` and one of `small`."""
    workers = [server.client(), server.client()]
    operator.run("tube", "set", f"{pool}.*", f"pool={pool}")
    operator.run("tube", "set", f"{pool}.large", "weight=3", "--inherit")
    operator.run("tube", "set", pool, "share=workers")
    for shop in SHOPS:
        fill(workers[0], f"{pool}.{shop}", SHARED_JOBS, LONG)
    for worker, shop in zip(workers, ("large", "small"), strict=True):
        worker.expect("WATCHING 2", f"watch {pool}")
        reply, body = worker.ask("reserve-with-timeout 0")
        assert body == f"{pool}.{shop} 0".encode(), (reply, body)
    # If the deliveries were shared, the other tubes would get turns too.
    assert take(server.client(), pool, 3) == [f"{pool}.other"] * 3
    return workers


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


def fill(client: Client, tube: str, jobs: int, ttr: int = 600) -> list[int]:
    client.expect(f"USING {tube}", f"use {tube}")
    return [client.put(9, 0, ttr, f"{tube} {at}".encode()) for at in range(jobs)]


def take(client: Client, tube: str, jobs: int) -> list[str]:
    """Finishes jobs from `fill`, and returns their tubes."""
    client.expect("WATCHING 2", f"watch {tube}")
    tubes = []
    for _ in range(jobs):
        reply, body = client.ask("reserve-with-timeout 0")
        assert reply.startswith("RESERVED "), reply
        client.expect("DELETED", f"delete {reply.split()[1]}")
        tubes.append(body.decode().split()[0])
    return tubes
