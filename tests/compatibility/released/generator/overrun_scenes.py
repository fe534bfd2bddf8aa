"""Scenes with the rule `overrun`.

Their tubes bury a job at its first failure, so the state of each job shows whether one was counted.
"""

import signal
import subprocess
from pathlib import Path

from . import formats
from .harness import Client, Clock, Host, Server, spawn, wait_until
from .operated_scenes import FOREVER, Secrets, member_data, plain_cluster, single_flags, single_operator
from .queue_scenes import TIMEOUT

# One log entry times out at most 1,025 of them.
ABANDONED_JOBS = 1100


def overdue(program: str, home: Path) -> Secrets:
    """A single server with overdue jobs, and with jobs whose overruns have ended in each way.

    The `early` ones are in a checkpoint, and the `late` ones only in the log. The log also ends an
    overrun that the checkpoint has.
    """
    operator = single_operator(program, home, Clock(home).variables)
    server, data = Server(program, home / "1", single_flags(home), operator.variables), home / "1" / "data"
    server.port()
    workers = end_overruns(operator, server, "early")
    worker, job = hold_overdue(operator, server.client(), "early-disconnects-late")
    # A backup forces a checkpoint.
    operator.run("backup", "--to", str(home / "backup"))
    worker.close()
    wait_for_state(operator, job, "buried", failures=1)
    workers += end_overruns(operator, server, "late")
    assert all(is_overdue(operator, job) for _, job in workers)
    server.kill()
    records = formats.newest_checkpoint(data)
    assert any(record[0] == formats.OVERRUN_CUT for record in records)
    assert any(b"early-stays" in it for it in records) and not any(b"late-stays" in it for it in records)
    return {}


def end_overruns(operator: Host, server: Server, name: str) -> list[tuple[Client, int]]:
    """Each job has a tube that is named after its fate. Returns the two that stay overdue, with their workers."""
    fates = ("stays", "touched", "deleted", "released", "buried", "abandoned", "disconnects", "cut")
    held = {fate: hold_overdue(operator, server.client(), f"{name}-{fate}") for fate in fates}

    def say(fate: str, reply: str, command: str) -> None:
        worker, job = held[fate]
        worker.expect(reply, command.format(job))

    say("touched", "TOUCHED", "touch {}")
    say("deleted", "DELETED", "delete {}")
    say("released", "RELEASED", "release {} 7 0")
    say("buried", "BURIED", "bury {} 8")
    say("abandoned", "TIMED_OUT", "reserve-with-timeout 0")
    held["disconnects"][0].close()
    operator.run("tube", "set", f"{name}-cut", "overrun=")
    held["ends"] = hold(operator, server.client(), f"{name}-ends", overrun="1s")
    for fate in ("abandoned", "disconnects", "ends"):
        wait_for_state(operator, held[fate][1], "buried", failures=1)
    wait_for_state(operator, held["cut"][1], "ready", failures=0)
    wait_until("the touched job is overdue again", lambda: is_overdue(operator, held["touched"][1]))
    return [held["stays"], held["touched"]]


def abandoned(program: str, home: Path) -> Secrets:
    """A single server whose checkpoint is in the middle of timing out the overdue jobs of a worker."""
    operator = single_operator(program, home, Clock(home).variables)
    # The entry with the first timeouts reaches this limit by itself.
    flags = single_flags(home) + ["--checkpoint-ops-max", "1000"]
    server, data = Server(program, home / "1", flags, operator.variables), home / "1" / "data"
    worker = server.client()
    operator.run("tube", "set", "default", "max_failures=1", f"overrun={FOREVER}")
    # Each reserve abandons the overdue jobs, so no TTR may end before the last one.
    jobs = [worker.put(9, 0, TIMEOUT, b"") for _ in range(ABANDONED_JOBS)]
    for job in jobs:
        worker.expect("RESERVED .*", f"reserve-job {job}")
    wait_until("the last job is overdue", lambda: is_overdue(operator, jobs[-1]))
    assert is_overdue(operator, jobs[0])
    slow_down_writes(server)
    # It still holds the rest of the jobs when it gets the reply.
    worker.expect("DEADLINE_SOON", "reserve-with-timeout 0")

    def is_abandoning() -> bool:
        # The number of the continuation takes the byte between the two.
        return any(it[0] == formats.CONTINUATION and it[2] == formats.ABANDON for it in formats.newest_checkpoint(data))

    wait_until("a checkpoint has the continuation", is_abandoning)
    server.kill()
    assert is_abandoning()
    return {}


def slow_down_writes(server: Server) -> None:
    """Makes each write take a second, so that a checkpoint can begin between two entries."""
    calls = "pwrite64,pwritev"
    tracing = ["strace", "--follow-forks", "--output=/dev/null", f"--attach={server.process.pid}"]
    strace = spawn([*tracing, f"--trace={calls}", f"--inject={calls}:delay_exit=1s"], stderr=subprocess.PIPE)
    assert b"attached" in strace.stderr.readline()


def frozen(program: str, home: Path) -> Secrets:
    """Three members, whose leader has ended an overrun because the worker's member was frozen for a minute."""
    members, operator = plain_cluster(program, home)
    first, _, third = members
    worker, job = hold_overdue(operator, Client(member_data(third) / "client.sock"), "slow")
    third.process.send_signal(signal.SIGSTOP)
    wait_for_state(first, job, "ready", failures=0)
    # This succeeds in a replay only if the overrun has ended there too.
    successor = Client(member_data(first) / "client.sock")
    successor.expect("RESERVED .*", f"reserve-job {job}")
    successor.expect("BURIED", f"bury {job} 7")
    for member in members:
        member.kill()
    worker.socket.close()
    assert formats.log_has(member_data(first), formats.END_OVERRUNS, 1, job)
    return {}


def hold(operator: Host, worker: Client, tube: str, overrun: str = FOREVER) -> tuple[Client, int]:
    """Reserves a new job whose TTR is a second."""
    operator.run("tube", "set", tube, "max_failures=1", f"overrun={overrun}")
    worker.expect(f"USING {tube}", f"use {tube}")
    job = worker.put(9, 0, 1, tube.encode())
    worker.expect("RESERVED .*", f"reserve-job {job}")
    return worker, job


def hold_overdue(operator: Host, worker: Client, tube: str) -> tuple[Client, int]:
    _, job = hold(operator, worker, tube)
    wait_until(f"job {job} is overdue", lambda: is_overdue(operator, job))
    return worker, job


def is_overdue(operator: Host, job: int) -> bool:
    return operator.run("tube", "job", str(job)).get("is_overdue", False)


def wait_for_state(operator: Host, job: int, state: str, failures: int) -> None:
    def is_so() -> bool:
        found = operator.run("tube", "job", str(job))["job"]
        return (found["state"], found["timeouts"]) == (state, failures)

    wait_until(f"job {job} is {state} after {failures} failures", is_so)
