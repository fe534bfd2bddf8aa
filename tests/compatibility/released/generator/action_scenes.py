"""A scene with pauses of patterns, raised ids, burial records, and jobs that an operator has released.

As in `operated_scenes`, the `early` changes end up in a checkpoint, and the `late` ones only in the
log.
"""

import re
from pathlib import Path

from . import formats
from .harness import LONG, Client, Clock, Host, Server
from .operated_scenes import Secrets, single_flags, single_operator

# The next id of the target after the first move, and after the second one.
RAISED_IDS = {"early": 200_000_000, "late": 400_000_000}


def actions(program: str, home: Path) -> Secrets:
    """A single server. The secrets are those of the workers that have buried jobs."""
    operator, data = single_operator(program, home, Clock(home).variables), home / "1" / "data"
    server = Server(program, home / "1", single_flags(home), operator.variables)
    server.port()
    secrets = {}
    for name, next_id in RAISED_IDS.items():
        secrets[f"{name}-worker"] = operator.run("token", "new", f"{name}-worker", f"--allow=work={name}-*")["token"]
        pause_pattern(operator, server.client(), name)
        bury(operator, server.client(), name, secrets[f"{name}-worker"])
        released = release(operator, server.client(), name)
        move_job(operator, name)
        assert [it["id"] for it in operator.run("tube", "jobs", f"{name}-moved")["jobs"]] == [next_id]
        if name == "early":
            # A backup forces a checkpoint.
            operator.run("backup", "--to", str(home / "backup"))
    server.kill()
    [pauses] = formats.checkpoint_records(data, formats.PATTERN_PAUSES)
    assert b"early-paused.*" in pauses and b"early-paused.exempt" in pauses and b"late-" not in pauses
    assert all(formats.checkpoint_has_failure(data, f"early-{it}", formats.BURIED) for it in ("worked", "operated"))
    assert formats.log_has_action(data, formats.PAUSE_NEW, re.escape(formats.string("late-paused.*")))
    assert formats.log_has_action(data, formats.OPERATOR_RELEASE, 1, released)
    assert formats.log_has_action(data, formats.RAISE_IDS, RAISED_IDS["late"])
    return secrets


def pause_pattern(operator: Host, client: Client, name: str) -> None:
    """One tube is older than the pause, one is newer, and one that does not exist yet is exempt."""
    operator.run("tube", "put", f"{name}-paused.older", "is put before the pause")
    operator.run("tube", "pause", f"{name}-paused.*")
    operator.run("tube", "resume", f"{name}-paused.exempt")
    operator.run("tube", "put", f"{name}-paused.newer", "is put during the pause")
    for tube in ("older", "newer"):
        client.expect(r"WATCHING \d+", f"watch {name}-paused.{tube}")
    client.expect("TIMED_OUT", "reserve-with-timeout 0")
    client.close()


def bury(operator: Host, worker: Client, name: str, token: str) -> None:
    """A worker with a name buries a job, and an operator buries another one."""
    worked, operated = (operator.run("tube", "put", f"{name}-{it}", "is buried")["id"] for it in ("worked", "operated"))
    worker.expect("AUTHORIZED", f"auth {name}-worker {token}")
    worker.expect("RESERVED .*", f"reserve-job {worked}")
    worker.expect("BURIED", f"bury {worked} 7")
    worker.close()
    operator.run("tube", "bury", "--id", str(operated), "--yes")
    [job] = operator.run("tube", "failed", f"{name}-worked")["jobs"]
    assert job["failure"]["worker_name"] == f"{name}-worker", job


def release(operator: Host, worker: Client, name: str) -> int:
    """Takes a job from a worker. Its disconnect would count as a failure, and bury the job, if it still held that."""
    tube = f"{name}-released"
    operator.run("tube", "set", tube, "max_failures=1")
    job = operator.run("tube", "put", tube, "is taken from its worker", "--ttr", str(LONG))["id"]
    worker.expect("RESERVED .*", f"reserve-job {job}")
    operator.run("tube", "release", "--id", str(job), "--yes")
    worker.expect("NOT_FOUND", f"touch {job}")
    worker.close()
    return job


def move_job(operator: Host, name: str) -> None:
    """Moves a job here. The late one comes by way of another server, so that its id is already a raised one."""
    hosts = [operator.home.parent / f"{name}-source-{at}" for at in range(1 if name == "early" else 2)]
    for host in hosts:
        host.mkdir()
    sources = [Server(operator.program, host, [], operator.variables) for host in hosts]
    producer = sources[0].client()
    producer.expect(f"USING {name}-moved", f"use {name}-moved")
    producer.put(9, 0, 600, b"is moved")
    producer.close()
    ports = [source.port() for source in sources]
    for port, target in zip(ports, [*hosts[1:], operator.home], strict=True):
        mover = Host(operator.program, target, ["--data-dir", str(target / "data")], operator.variables)
        mover.run("move", "--from", f"127.0.0.1:{port}")
    for source in sources:
        source.kill()
