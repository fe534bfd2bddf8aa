"""The application of packaging/helm/test: puts and takes jobs, and prints its totals as JSON twice a second."""

import json
import socket
import sys
import threading
import time
from collections.abc import Callable
from typing import BinaryIO

PUT_INTERVAL = 0.02
ERRORS_SHOWN = 3
# A job in the tube `long` takes as many seconds as its body says.
LONG_WORKERS = 4

acknowledged: set[int] = set()
received: set[int] = set()
errors: list[str] = []
counts = {"repeated": 0, "failed_visits": 0, "long_started": 0, "long_done": 0}
# The longest wait for a reply, by the second in which it ended.
waits: dict[int, float] = {}
backlog = {"kept": -1}
lock = threading.Lock()


def ask(stream: BinaryIO, command: str, *expected: str, is_timed: bool = True) -> list[str]:
    started = time.monotonic()
    stream.write(f"{command}\r\n".encode())
    stream.flush()
    words = stream.readline().decode().split()
    if not words or words[0] not in expected:
        raise ConnectionError(f"{command.split()[0]} got {words}")
    if words[0] in ("RESERVED", "OK"):
        words.append(stream.read(int(words[-1]) + 2).decode().strip())
    if is_timed and words[0] != "TIMED_OUT":
        with lock:
            second = int(time.time())
            waits[second] = max(waits.get(second, 0), time.monotonic() - started)
    return words


def connect() -> BinaryIO:
    return socket.create_connection((sys.argv[1], 11300), timeout=120).makefile("rwb")


def put(stream: BinaryIO) -> None:
    number = time.time_ns()
    ask(stream, f"put 0 0 30 {len(str(number))}\r\n{number}", "INSERTED")
    with lock:
        acknowledged.add(number)


def produce() -> None:
    with connect() as stream:
        while True:
            put(stream)
            time.sleep(PUT_INTERVAL)


def visit() -> None:
    """Like a web request, and it counts the jobs that nobody takes."""
    with connect() as stream:
        put(stream)
        stats = ask(stream, "stats-tube kept", "OK", "NOT_FOUND")[-1].split()
        backlog["kept"] = int(stats[stats.index("current-jobs-ready:") + 1]) if len(stats) > 1 else 0
    time.sleep(10 * PUT_INTERVAL)


def work() -> None:
    with connect() as stream:
        while True:
            words = ask(stream, "reserve-with-timeout 1", "RESERVED", "TIMED_OUT")
            if words[0] == "RESERVED":
                with lock:
                    counts["repeated"] += int(words[-1]) in received
                    received.add(int(words[-1]))
                ask(stream, f"delete {words[1]}", "DELETED")


def work_long() -> None:
    with connect() as stream:
        ask(stream, "watch long", "WATCHING")
        ask(stream, "ignore default", "WATCHING")
        while True:
            words = ask(stream, "reserve-with-timeout 1", "RESERVED", "TIMED_OUT", is_timed=False)
            if words[0] == "RESERVED":
                count("long_started")
                time.sleep(int(words[-1]))
                ask(stream, f"delete {words[1]}", "DELETED")
                count("long_done")


def count(name: str) -> None:
    with lock:
        counts[name] += 1


def repeat(habit: Callable[[], None]) -> None:
    while True:
        try:
            habit()
        except OSError as error:
            errors.append(f"{habit.__name__}: {error}")
            if habit == visit:
                count("failed_visits")
            time.sleep(0.5)


def longest_waits() -> dict[int, float]:
    """The slow seconds that no slower one follows. All would make a line so long that the container's log splits it."""
    slow, longest = {}, 0.25
    for second in sorted(waits, reverse=True):
        if waits[second] > longest:
            slow[second] = longest = waits[second]
    return slow


def main() -> None:
    with connect() as stream:
        ask(stream, "use kept", "USING")
        for _ in range(int(sys.argv[2])):
            ask(stream, "put 0 0 30 1\r\nx", "INSERTED")
    for habit in (produce, visit, work, work, *[work_long] * LONG_WORKERS):
        threading.Thread(target=repeat, args=(habit,), daemon=True).start()
    while True:
        time.sleep(0.5)
        with lock:
            slow = longest_waits()
            totals = {"now": time.time_ns(), "acknowledged": len(acknowledged), "newest": max(acknowledged, default=0)}
            totals |= {"missing": min(acknowledged - received, default=None), "slow": slow, **backlog, **counts}
        print(json.dumps(totals | {"errors": len(errors), "last": errors[-ERRORS_SHOWN:]}), flush=True)


main()
