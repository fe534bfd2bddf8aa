"""The measurements. Each returns figures by their names in the report."""

import contextlib
import multiprocessing
import threading
import time
from dataclasses import dataclass
from multiprocessing.queues import Queue
from multiprocessing.synchronize import Barrier

from clients import Client, Unacknowledged
from clusters import NODES, Cluster, kill

BODY = b"x" * 256
WARM_UP_SECONDS = 0.5
PATIENCE_SECONDS = 60
KILL_AFTER_SECONDS = 0.5


@dataclass(frozen=True)
class Load:
    """Processes with one connection each. They put jobs, and with `takes` also take one after each put."""

    processes: int
    takes: bool
    seconds: float


@dataclass
class Tally:
    """What one process has done."""

    # The duration of each round inside the measured window.
    latencies: list[float]
    # The following include the warm-up.
    rounds: int
    cpu_seconds: float


def throughput(cluster: Cluster, leader: int, load: Load) -> dict[str, float]:
    """Runs a load. The first process uses the leader, and the others use all nodes in turn."""
    context = multiprocessing.get_context("fork")
    barrier = context.Barrier(load.processes + 1, timeout=PATIENCE_SECONDS)
    results: Queue[Tally] = context.Queue()
    nodes = [(leader + number) % len(NODES) for number in range(load.processes)]
    processes = [
        context.Process(target=work, args=(cluster, node, load, barrier, results), daemon=True)
        for node in nodes
    ]
    for process in processes:
        process.start()
    barrier.wait()
    cpu_before, _ = cluster.usage()
    tallies = [results.get(timeout=load.seconds + PATIENCE_SECONDS) for _ in processes]
    cpu_after, _ = cluster.usage()
    for process in processes:
        process.join()
    latencies = sorted(latency for tally in tallies for latency in tally.latencies)
    rounds = sum(tally.rounds for tally in tallies)
    name = f"{'put, take, ack' if load.takes else 'put'} x {load.processes}"
    return {
        f"{name}: per second": len(latencies) / load.seconds,
        f"{name}: p99, ms": latencies[len(latencies) * 99 // 100] * 1e3,
        f"{name}: server CPU, us": (cpu_after - cpu_before) / rounds * 1e6,
        f"{name}: client CPU, us": sum(tally.cpu_seconds for tally in tallies) / rounds * 1e6,
    }


def work(cluster: Cluster, node: int, load: Load, barrier: Barrier, results: "Queue[Tally]") -> None:
    with contextlib.closing(cluster.connect(node)) as client:
        barrier.wait()
        latencies, rounds, cpu_before = [], 0, time.process_time()
        window_start = time.monotonic() + WARM_UP_SECONDS
        window_end = window_start + load.seconds
        while (started := time.monotonic()) < window_end:
            put(client)
            if load.takes and client.take() != BODY:
                raise ValueError("a job came back with another body")
            rounds += 1
            if window_start <= (ended := time.monotonic()) < window_end:
                latencies.append(ended - started)
        tally = Tally(latencies, rounds, time.process_time() - cpu_before)
    results.put(tally)


def failover(cluster: Cluster, leader: int) -> dict[str, float]:
    """Kills the leader while a client puts jobs at a follower, and checks that none of them is lost."""
    with contextlib.closing(cluster.connect((leader + 1) % len(NODES))) as client:
        before = client.backlog()
        killer = threading.Timer(KILL_AFTER_SECONDS, kill, [cluster.nodes[leader]])
        killer.start()
        latencies, after_kill = [], 0
        while after_kill < 100:
            after_kill += not killer.is_alive()
            started = time.monotonic()
            put(client)
            latencies.append(time.monotonic() - started)
        # A put that was repeated can have added a second job.
        if (found := client.backlog()) < before + len(latencies):
            raise ValueError(f"jobs were lost: expected {before + len(latencies)}, found {found}")
    return {"leader killed: longest put, ms": max(latencies) * 1e3}


def put(client: Client) -> None:
    """Repeats a put until it is acknowledged."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while True:
        try:
            return client.put(BODY)
        except Unacknowledged:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.01)
