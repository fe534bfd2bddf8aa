"""Compares three-node clusters of beanpole, RabbitMQ and NATS JetStream, and prints a Markdown table.

Needs the libraries in requirements.txt, and these programs in PATH: rabbitmq-server (4.x), rabbitmq-queues,
epmd and nats-server (2.10 or later). BEANPOLE_PROGRAM and BEANPOLE_BENCH_DIR apply as for other benchmarks.
"""

import argparse
import os
import shutil
import signal
import statistics
import sys
import tempfile
import time
from pathlib import Path

import clusters
import loads

TARGET = Path(__file__).resolve().parents[2] / "target"
BROKERS: dict[str, tuple[type[clusters.Cluster], str]] = {
    "beanpole": (clusters.Beanpole, os.environ.get("BEANPOLE_PROGRAM", str(TARGET / "release/beanpole"))),
    "rabbitmq": (clusters.RabbitMq, "rabbitmq-server"),
    "nats": (clusters.Nats, "nats-server"),
    "nats-unsynced": (clusters.NatsUnsynced, "nats-server"),
}
PROCESSES = (1, 16)
# The kernel counts CPU time in steps of 10 ms, so a shorter measurement would be too coarse.
IDLE_SECONDS = 10
SETTLING_SECONDS = 3
EXIT_SKIPPED = 77


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", nargs="+", choices=BROKERS, default=list(BROKERS))
    parser.add_argument("--rounds", type=int, default=3, help="new clusters of each broker (default: 3)")
    parser.add_argument("--seconds", type=float, default=2, help="length of each load (default: 2)")
    options = parser.parse_args()
    if options.rounds < 1 or options.seconds <= 0:
        parser.error("--rounds and --seconds must be positive")
    for name in options.only:
        if not shutil.which(program := BROKERS[name][1]):
            print(f"left out: {program} is not installed", file=sys.stderr)
            return EXIT_SKIPPED
    # The nodes have their own process groups, so only this process can stop them.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    results: dict[str, list[dict[str, float]]] = {name: [] for name in options.only}
    for number in range(1, options.rounds + 1):
        for name, rounds in results.items():
            print(f"round {number}: {name}", file=sys.stderr)
            rounds.append(measure(name, options.seconds))
    print_table(results)
    return 0


def measure(name: str, seconds: float) -> dict[str, float]:
    """Runs all measurements on a new cluster."""
    place = Path(os.environ.get("BEANPOLE_BENCH_DIR", TARGET / "tmp")).resolve()
    place.mkdir(parents=True, exist_ok=True)
    kind, program = BROKERS[name]
    figures: dict[str, float] = {}
    with tempfile.TemporaryDirectory(dir=place) as home, (cluster := kind(program, Path(home))).running():
        leader = cluster.eventually(cluster.leader)
        figures["idle CPU of three nodes, ms per second"] = idle_cpu_seconds(cluster) / IDLE_SECONDS * 1e3
        for processes in PROCESSES:
            figures |= loads.throughput(cluster, leader, loads.Load(processes, True, seconds))
        # Later, a faster broker would have a larger backlog.
        figures["memory of three nodes, MiB"] = cluster.usage()[1] / 2**20
        for processes in PROCESSES:
            figures |= loads.throughput(cluster, leader, loads.Load(processes, False, seconds))
        return figures | loads.failover(cluster, cluster.eventually(cluster.leader))


def idle_cpu_seconds(cluster: clusters.Cluster) -> float:
    time.sleep(SETTLING_SECONDS)
    before, _ = cluster.usage()
    time.sleep(IDLE_SECONDS)
    return cluster.usage()[0] - before


def print_table(results: dict[str, list[dict[str, float]]]) -> None:
    print("Median [least-most] of the rounds. `x N` is the number of client processes.\n")
    print(f"| | {' | '.join(results)} |\n|{'---|' * (len(results) + 1)}")
    for figure in next(iter(results.values()))[0]:
        cells = [spread([figures[figure] for figures in rounds]) for rounds in results.values()]
        print(f"| {figure} | {' | '.join(cells)} |")


def spread(values: list[float]) -> str:
    median = statistics.median(values)
    digits = 1 if median < 100 else 0
    return f"{median:.{digits}f} [{min(values):.{digits}f}-{max(values):.{digits}f}]"


if __name__ == "__main__":
    sys.exit(main())
