"""Scenes with jobs, tubes and rules.

Each leaves the directories of killed servers in `home`, and returns the flags of each server.
"""

import random
import re
import shutil
import socket
import subprocess
import threading
import time
from collections.abc import Sequence
from pathlib import Path

from .harness import BIG, LONG, SMALL_SEGMENTS, Clock, Server, environment

# Members keep the addresses that they were taken in with. No other test listens on these; the tests
# know them too.
MEMBER_ADDRESSES = ["127.0.111.%d:11400" % member for member in (1, 2, 3)]
SECRET = "a secret of packed members, not of anybody\n"

# Long enough for a slow test to delete a job that it has reserved.
TIMEOUT = 20

# Makes each sync take 10 ms, as on a cloud volume.
SLOW_SYNCS = [
    *("strace", "--daemonize", "--follow-forks", "--seccomp-bpf", "--output=/dev/null"),
    *("--trace=fdatasync", "--inject=fdatasync:delay_exit=10ms"),
]
# The mark, CRC and kind of a padding record. The tests know it too.
PADDING = re.compile(rb"rec1....\x09\0\0\0", re.DOTALL)
PADDINGS_MIN = 100


def killed(program, home, wrapper: Sequence[str] = ()):
    """A server that is killed while four clients are at work."""
    (home / "1").mkdir()
    server = Server(program, home / "1", SMALL_SEGMENTS, wrapper=wrapper)
    clients = [threading.Thread(target=work, args=(server.client(), seed)) for seed in range(4)]
    for client in clients:
        client.start()
    watching = server.client()
    while int(watching.fields("stats", "total-jobs").split("=")[1]) < 500:
        time.sleep(0.01)
    server.kill()
    for client in clients:
        client.join()
    return [SMALL_SEGMENTS]


def overlapping(program: str, home: Path) -> list[list[str]]:
    """The same on a slow disk, where the writes of the log overlap."""
    flags = killed(program, home, SLOW_SYNCS)
    segments = (home / "1" / "data" / "wal").glob("log-*")
    paddings = sum(len(PADDING.findall(segment.read_bytes())) for segment in segments)
    assert paddings >= PADDINGS_MIN, f"{paddings} padding records: TMPDIR must allow direct I/O"
    return flags


def work(client, seed):
    """Puts, takes and deletes at random until the server is gone."""
    choice = random.Random(seed)
    try:
        client.ask(f"use tube-{seed % 2}")
        client.ask(f"watch tube-{seed % 2}")
        while True:
            for _ in range(choice.randrange(8)):
                body = b"body %d " % seed * choice.randrange(20)
                client.put(choice.randrange(3000), 0, LONG, body)
            for _ in range(choice.randrange(8)):
                reserved = client.ask("reserve-with-timeout 0")[0].split()
                if reserved[0] == "RESERVED":
                    ends = [f"delete {reserved[1]}"] * 6 + [f"bury {reserved[1]} 7", ""]
                    client.ask(choice.choice(ends) or f"release {reserved[1]} 2000 0")
    except (OSError, IndexError, AssertionError):
        # The last reply is cut off, or does not come.
        pass


def kept(program, home):
    """Everything that a server can keep: some of it in run files, some in a checkpoint, some in the log
    only."""
    flags = SMALL_SEGMENTS + ["-z", str(BIG), "--memory", "96M", "--checkpoint-ops-max", "1000"]
    (home / "1").mkdir()
    server = Server(program, home / "1", flags)
    client, runs = server.client(), home / "1" / "data" / "runs"
    client.expect("USING big", "use big")
    jobs = []
    while len(list(runs.glob("run-*[0-9a-f]"))) < 3:
        jobs.append(client.put(10 + len(jobs), 0, 60, b"big %d ".ljust(BIG, b"\0") % len(jobs)))
    # Those that are needed last are in the files. The others would only make the checkpoint long.
    for job in jobs[:-8]:
        client.expect("DELETED", f"delete {job}")
    holding = [change_all(server.client(), "first")]
    checkpoints = home / "1" / "data" / "checkpoints"
    before = set(checkpoints.glob("checkpoint-*[0-9]"))
    while set(checkpoints.glob("checkpoint-*[0-9]")) <= before:
        client.expect("NOT_FOUND", "kick-job 0")
    holding.append(change_all(server.client(), "second"))
    wait_for_timeouts(client, len(holding))
    server.kill()
    return [flags]


def change_all(client, name):
    """Jobs in all states, counters, pauses and keys. Returns a connection that holds a job."""
    client.expect(f"USING {name}", f"use {name}")
    client.expect(r"WATCHING \d+", f"watch {name}")
    client.expect(r"WATCHING \d+", "ignore default")
    jobs = [client.put(priority, 0, 600, b"body of %d" % priority) for priority in (9, 9, 2000, 8)]
    # Buried in another order than put.
    for job in (jobs[2], jobs[0]):
        client.expect(rf"RESERVED {job} \d+", f"reserve-job {job}")
        client.expect("BURIED", f"bury {job} {job}")
    client.expect(r"RESERVED \d+ \d+", "reserve")
    client.expect("TOUCHED", f"touch {jobs[3]}")
    client.expect("RELEASED", f"release {jobs[3]} 77 {LONG}")
    client.put(5, LONG - 5, 60, b"delayed for longer than this is needed")
    client.put(6, 1, 60, b"delayed for a moment")
    client.expect("KEYED", f"key {name}-key")
    client.put(7, 0, 60, b"put with a key")
    client.put(7, 0, 4_000_000, b"")
    # Of two that are reserved the time of one runs out, see `wait_for_timeouts`.
    for priority, ttr in ((0, LONG), (1, TIMEOUT)):
        job = client.put(priority, 0, ttr, b"to be reserved")
        client.expect(rf"RESERVED {job} \d+", "reserve")
    for tube, seconds in ((f"{name}-paused", LONG), (f"{name}-paused-shortly", 1)):
        client.expect(f"USING {tube}", f"use {tube}")
        client.put(50, 0, 60, b"in a tube that is paused")
        client.expect("PAUSED", f"pause-tube {tube} {seconds}")
    return client


def wait_for_timeouts(client, count):
    while client.fields("stats", "job-timeouts") != f"job-timeouts={count}":
        time.sleep(0.1)


def members(program, home):
    """Three members, killed at once, after one of them was away for a while."""
    secret = home / "secret"
    secret.write_text(SECRET)
    secret.chmod(0o600)
    flags = []
    for number, address in enumerate(MEMBER_ADDRESSES, 1):
        place = home / str(number)
        place.mkdir()
        flags.append(SMALL_SEGMENTS + ["--config", str(write_config(home, number, address))])
    servers = start_all(program, home, flags)
    first = str(home / "1" / "data")
    while not (home / "1" / "data" / "admin.sock").exists():
        time.sleep(0.01)
    form = [program, "cluster", "init", *MEMBER_ADDRESSES[1:], "--data-dir", first]
    subprocess.run(form, check=True)
    clients = [server.client() for server in servers]
    holding = [change_all(clients[0], "first"), change_all(clients[1], "second")]
    servers[2].kill()
    holding.append(change_all(servers[1].client(), "third"))
    wait_for_timeouts(clients[0], len(holding))
    for server in servers:
        server.kill()
    return flags


def rules(program: str, home: Path) -> list[list[str]]:
    """Tube rules and operators' changes, some in a checkpoint and some only in the log."""
    flags = SMALL_SEGMENTS
    (home / "1").mkdir()
    server = Server(program, home / "1", flags)
    client = server.client()

    def run(*arguments: str) -> None:
        subprocess.run([program, *arguments, "--data-dir", str(home / "1" / "data")], check=True)

    for name in ("early", "late"):
        run("tube", "set", f"{name}*", "max_failures=1", "failed_to=failed", "max_jobs=5")
        run("tube", "set", f"{name}-slow", "retry_delays=10s,1m", "expire=40000d", "max_reserved=2")
        client.expect(f"USING {name}", f"use {name}")
        jobs = [client.put(9 - at, 0, 600, b"job %d" % at) for at in range(5)]
        client.expect("OUT_OF_MEMORY", "put 0 0 60", b"beyond max_jobs")
        worker = server.client()
        worker.expect(r"RESERVED .*", f"reserve-job {jobs[0]}")
        worker.socket.shutdown(socket.SHUT_RDWR)
        while "failed" not in client.fields(f"stats-job {jobs[0]}", "tube"):
            time.sleep(0.01)
        run("tube", "bury", "--id", f"{jobs[1]},{jobs[2]}", "--yes")
        run("tube", "kick", "--id", str(jobs[2]), "--yes")
        run("tube", "copy", name, "--to", "copies", "--yes")
        run("tube", "move", "--id", str(jobs[3]), "--to", f"{name}-slow", "--yes")
        run("tube", "clear", "--id", str(jobs[4]), "--yes")
        run("tube", "put", f"{name}-slow", "by an operator", "--delay", str(LONG))
        run("tube", "pause", f"{name}-slow", "--for", str(LONG))
        if name == "early":
            # A backup forces a checkpoint.
            run("backup", "--to", str(home / "backup"))
    server.kill()
    return [flags]


def backup(program: str, home: Path) -> list[list[str]]:
    """A backup with rules and run files. The transcript describes what `restore` makes of it."""
    [flags] = kept(program, home)
    server = Server(program, home / "1", flags)
    server.port()
    data = ["--data-dir", str(home / "1" / "data")]
    rule = ["early*", "max_failures=1", "failed_to=failed", "max_jobs=5"]
    subprocess.run([program, "tube", "set", *rule, *data], check=True)
    subprocess.run([program, "backup", "--to", str(home / "backup"), *data], check=True)
    server.kill()
    shutil.rmtree(home / "1" / "data")
    # The ids of later jobs follow the time of the restore, and the tests take them as lower bounds.
    past = environment(Clock(home).variables)
    subprocess.run([program, "restore", "--from", str(home / "backup"), *data], check=True, env=past)
    return [flags]


def write_config(home, number, address):
    config = home / str(number) / "config.toml"
    config.write_text(f'[cluster]\nlisten = "{address}"\nsecret_file = "{home}/secret"\n')
    return config


def start_all(program, home, flags):
    return [Server(program, home / str(at), own) for at, own in enumerate(flags, 1)]
