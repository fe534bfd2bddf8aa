"""A scene with moves that were killed after they had staged a batch.

As in `operated_scenes`, the `early` transfers end up in a checkpoint, and the `late` ones only in
the log.
"""

import socket
from pathlib import Path

from .harness import LONG, Client, Clock, Host, Server, wait_until
from .operated_scenes import Secrets, holds, single_flags, single_operator

STATES = ("ready", "delayed", "buried")
JOBS = 3
# `move --resume` refuses while a server answers at the address of the source, so no test uses these.
SOURCE_HOST, FIRST_SOURCE_PORT = "127.0.113.1", 11600


def staged(program: str, home: Path) -> Secrets:
    """A single server with one transfer for each state of a job."""
    operator = single_operator(program, home, Clock(home).variables)
    server = Server(program, home / "1", single_flags(home), operator.variables)
    server.port()
    batches = [(name, state) for name in ("early", "late") for state in STATES]
    for port, (name, state) in enumerate(batches, FIRST_SOURCE_PORT):
        source_home = home / f"source-{port}"
        source_home.mkdir()
        source = Server(program, source_home, [], operator.variables)
        fill(source.client(), f"{name}-{state}", state)
        kill_move_at_its_first_delete(operator, source, port)
        source.kill()
        if (name, state) == ("early", STATES[-1]):
            # A backup forces a checkpoint.
            operator.run("backup", "--to", str(home / "backup"))
    checkpoints = home / "1" / "data" / "checkpoints"
    assert holds(checkpoints, b"early-buried 0") and not holds(checkpoints, b"late-ready 0")

    def are_interrupted() -> bool:
        transfers = operator.run("cluster", "status")["transfers"]
        return len(transfers) == len(batches) and all(it["idle"] > 3 for it in transfers)

    wait_until("all transfers count as interrupted", are_interrupted)
    # Its entry also records the time that has passed.
    operator.run("tube", "put", "own", "not of a transfer")
    server.kill()
    return {}


def fill(client: Client, tube: str, state: str) -> None:
    client.expect(f"USING {tube}", f"use {tube}")
    for at in range(JOBS):
        job = client.put(10 + at, LONG if state == "delayed" else 0, 600 + at, f"{tube} {at}".encode())
        if state == "buried":
            client.expect("RESERVED .*", f"reserve-job {job}")
            client.expect("BURIED", f"bury {job} {10 + at}")
    client.close()


def kill_move_at_its_first_delete(operator: Host, source: Server, port: int) -> None:
    """The command reaches its source through this function, which listens on `port`."""
    with socket.create_server((SOURCE_HOST, port)) as listener:
        operator.start("move", "--from", f"{SOURCE_HOST}:{port}", *operator.options)
        while not relay_until_delete(listener.accept()[0], source.client()):
            pass
        operator.kill()


def relay_until_delete(command: socket.socket, source: Client) -> bool:
    """Returns false if the connection ends first. Otherwise it stays open, so that nothing is undone."""
    for line in command.makefile("rb"):
        if line.startswith(b"delete "):
            command.detach()
            return True
        reply, body = source.ask(line.decode().strip())
        command.sendall(reply.encode() + b"\r\n" + (b"" if body is None else body + b"\r\n"))
    return False
