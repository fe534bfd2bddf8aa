"""Scenes with pools, rate limits, coalescing and jitter.

As in `operated_scenes`, the `early` changes end up in a checkpoint, and the `late` ones only in the
log.
"""

import time
from pathlib import Path

from . import formats
from .harness import LONG, Client, Clock, Host, Server, wait_until
from .operated_scenes import FOREVER, Secrets, single_flags, single_operator

# The tubes of a pool, with their numbers of jobs.
SHOPS = {"small": 3, "large": 9, "other": 4}
BURST = 2
# The jobs of each tube in a pool that shares its workers.
SHARED_JOBS = 3
# The pools that share their workers' time. The first jobs of `middle` begin in the checkpoint, and end in the log.
TIMED_POOLS = ("early-timed", "middle-timed", "late-timed")
# Their tubes, in the order of creation, with the seconds after which the first job of each ends.
RUN_TIMES = {"slow": 9, "weighted": 4, "quick": 0}
TIMED_JOBS = 5


def pools(program: str, home: Path) -> Secrets:
    """A single server whose pools share their deliveries, and are in the middle of a round."""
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
    """A single server whose pools have `share=workers`, and jobs that are still reserved in their accounts."""
    operator, data = single_operator(program, home, Clock(home).variables), home / "1" / "data"
    server = Server(program, home / "1", single_flags(home), operator.variables)
    workers = []
    for name in ("early", "late"):
        workers += share_workers(operator, server, f"{name}-orders")
        if name == "early":
            # A backup forces a checkpoint.
            operator.run("backup", "--to", str(home / "backup"))
    assert server.client().fields("stats", "current-jobs-reserved") == f"current-jobs-reserved={len(workers)}"
    server.kill()
    assert sorted(runs for _, runs in accounts(data)) == [0, 1, 1]
    return {}


def share_workers(operator: Host, server: Server, pool: str) -> list[Client]:
    """Returns two workers, which hold a job of `large` and one of `small`."""
    workers = [server.client(), server.client()]
    operator.run("tube", "set", f"{pool}.*", f"pool={pool}")
    operator.run("tube", "set", f"{pool}.large", "weight=3")
    operator.run("tube", "set", pool, "share=workers")
    for shop in SHOPS:
        fill(workers[0], f"{pool}.{shop}", SHARED_JOBS, LONG)
    assert [hold(worker, pool)[0] for worker in workers] == ["large", "small"]
    assert take(server.client(), pool, 1) == [f"{pool}.other"]
    return workers


def timed(program: str, home: Path) -> Secrets:
    """A single server whose pools share their workers' time, of which their tubes have used unequal amounts.

    No job is reserved at the end, because a restart would charge it with a time that depends on the machine.
    """
    operator, data = single_operator(program, home, Clock(home).variables), home / "1" / "data"
    server = Server(program, home / "1", single_flags(home), operator.variables)
    server.port()
    for pool in TIMED_POOLS:
        operator.run("tube", "set", f"{pool}.*", f"pool={pool}")
        operator.run("tube", "set", f"{pool}.weighted", "weight=2")
        worker = server.client()
        for tube in RUN_TIMES:
            fill(worker, f"{pool}.{tube}", 1 + TIMED_JOBS)
        jobs = dict(hold(worker, pool) for _ in RUN_TIMES)
        began = time.monotonic()
        if pool == "middle-timed":
            # A backup forces a checkpoint.
            operator.run("backup", "--to", str(home / "backup"))
        for tube, seconds in reversed(RUN_TIMES.items()):
            time.sleep(max(0, began + seconds - time.monotonic()))
            worker.expect("DELETED", f"delete {jobs[tube]}")
    server.kill()
    assert len(formats.checkpoint_records(data, formats.POOL_CLOCK)) == 2
    assert [runs for _, runs in accounts(data)] == [0, 0, 0, 1, 1, 1]
    slow, weighted, quick = (used for used, _ in accounts(data)[:3])
    assert slow > weighted > quick and slow > 8_000_000, accounts(data)
    return {}


def accounts(data: Path) -> list[tuple[int, int]]:
    """For each account in the checkpoint, by tube id: the microseconds that it has used, and its running jobs."""
    records = sorted(formats.first_numbers(it, 3) for it in formats.checkpoint_records(data, formats.ACCOUNT))
    return [(used, runs) for _, used, runs in records]


def hold(worker: Client, pool: str) -> tuple[str, int]:
    """Reserves the next job of a pool, which is from `fill`. Returns the last part of its tube's name, and its id."""
    worker.expect("WATCHING 2", f"watch {pool}")
    reply, body = worker.ask("reserve-with-timeout 0")
    assert reply.startswith("RESERVED "), reply
    return body.decode().split()[0].removeprefix(f"{pool}."), int(reply.split()[1])


def begin_round(operator: Host, client: Client, name: str) -> None:
    """The tube with a weight is left in the middle of its second turn."""
    pool = f"{name}-orders"
    operator.run("tube", "set", f"{pool}.*", f"pool={pool}", "max_reserved=1")
    operator.run("tube", "set", f"{pool}.large", "weight=3")
    operator.run("tube", "set", pool, "share=deliveries")
    for shop, jobs in SHOPS.items():
        fill(client, f"{pool}.{shop}", jobs)
    turns = [tube.removeprefix(f"{pool}.") for tube in take(client, pool, 5)]
    assert turns == ["large", "large", "small", "other", "large"], turns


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
