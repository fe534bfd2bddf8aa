"""Scenes with a damaged file, and with a full disk."""

import errno
import os
import shutil
from pathlib import Path

from .harness import BIG, SMALL_SEGMENTS, Client, Host, Server, wait_until
from .operated_scenes import Secrets, holds, member_data, plain_cluster

COLD_VARIABLES = {"BEANPOLE_MEMORY": "96M", "BEANPOLE_JOB_SIZE_MAX": str(BIG)}
COLD_JOBS, FILLERS = 4, 8
# Mounts a small disk that only the server sees. Its arguments are the directory and the command.
ON_SMALL_DISK = [
    *("unshare", "--map-root-user", "--mount", "sh", "-c"),
    'mount -t tmpfs -o size=24m,mode=700 tmpfs "$0" && exec "$@"',
]
RESERVES = ("reserve", "wal/reserve")


def repaired(program: str, home: Path) -> Secrets:
    """Three members, of which the third has replaced a damaged run file with another member's copy."""
    members, operator = cluster_with_run_files(program, home)
    third, data = members[2], member_data(members[2])
    run = damage_run_file(data)
    # A backup verifies the files, and waits for their repair.
    third.run("backup", "--to", str(third.home / "backup"))
    operator.run("tube", "put", "mail", "is put after the repair")
    wait_until("the progress of a verification is saved", (data / "scrub").exists)
    for member in members:
        member.kill()
    assert (data / "damaged" / run).exists() and (data / "integrity").exists()
    assert not (data / "repair").exists()
    # A file's name begins with the id of the member that has written it.
    assert any(file.name[:12] != run[:12] for file in (data / "runs").iterdir())
    return {}


def repairing(program: str, home: Path) -> Secrets:
    """The same before the copy is installed. The second member is down, so the third must not restart."""
    members, operator = cluster_with_run_files(program, home)
    first, second, third = members
    data = member_data(third)
    third.kill()
    # The file `integrity` quotes the path of a damaged file, so that has to be relative.
    third.start("--config", str(data / "config.toml"), "--data-dir", "beanpole/member")
    third.wait_for("ready, listening")
    second.kill()
    run = damage_run_file(data)
    backup = Host(program, home / "backing-up")
    backup.start("backup", "--to", "backup", *third.options)
    wait_until("the copy is complete", lambda: any(data.glob("repair/checkpoint-*[0-9]")))
    operator.run("tube", "put", "mail", "is put after the download")
    for host in (backup, third, first):
        host.kill()
    assert any(data.glob("repair/run-*")) and not (data / "damaged").exists()
    assert run.encode() in (data / "integrity").read_bytes()
    return {}


def cluster_with_run_files(program: str, home: Path) -> tuple[list[Host], Host]:
    """The last jobs of the tube `cold` are only in run files, so no member can get them from its own log."""
    members, operator = plain_cluster(program, home, COLD_VARIABLES)
    # The others have saved this setting when they joined, and the tests start all three without the variables.
    config = member_data(members[0]) / "config.toml"
    config.write_text(f"job_size_max = {BIG}\n{config.read_text()}")
    client = Client(member_data(members[0]) / "client.sock")
    client.expect("USING cold", "use cold")
    for at in range(COLD_JOBS):
        client.put(100 + at, 0, 600, b"cold job %d" % at)
    fillers: list[int] = []
    while not all(holds(member_data(member) / "runs", b"cold job 0") for member in members):
        fillers += [client.put(0, 0, 60, b"filler".ljust(BIG, b"\0")) for _ in range(4)]
    # The last ones stay in front, or the jobs would return to memory.
    for job in fillers[:-FILLERS]:
        client.expect("DELETED", f"delete {job}")
    # A backup forces a checkpoint if the log has grown, and the second one purges the log before the first.
    for _ in range(2):
        client.expect("PAUSED", "pause-tube default 0")
        for member in members:
            member.run("backup", "--to", f"{member.home}/backups/", "--keep", "1")
    assert not holds(member_data(members[2]) / "checkpoints", b"cold job 0")
    client.close()
    return members, operator


def damage_run_file(data: Path) -> str:
    """Changes the body of a job, and returns the name of its file."""
    [run] = [file for file in (data / "runs").iterdir() if b"cold job 0" in file.read_bytes()]
    with open(run, "r+b") as file:
        file.seek(file.read().index(b"cold job 0"))
        file.write(b"b")
        file.flush()
        os.fsync(file.fileno())
    return run.name


def full(program: str, home: Path) -> list[list[str]]:
    """A server that has refused puts, and has used both reserves since another program filled its disk."""
    data = home / "1" / "data"
    data.mkdir(parents=True)
    server = Server(program, home / "1", SMALL_SEGMENTS, wrapper=[*ON_SMALL_DISK, str(data)])
    client = server.client()
    # The descriptor keeps the disk after the server has ended.
    descriptor = os.open(f"/proc/{server.process.pid}/root{data}", os.O_RDONLY)
    disk = Path(f"/proc/self/fd/{descriptor}")
    client.expect("USING full", "use full")
    jobs = 0
    while (reply := client.ask("put 9 0 600", b"job %d".ljust(60_000, b"\0") % jobs)[0]) != "OUT_OF_MEMORY":
        jobs += 1
        assert reply == f"INSERTED {jobs}", reply
    wait_until("both reserves exist", lambda: all((disk / it).exists() for it in RESERVES))
    fill(disk / "filler")
    for job in range(1, jobs):
        if not any((disk / it).exists() for it in RESERVES):
            break
        client.expect("RESERVED .*", f"reserve-job {job}")
        client.expect("DELETED|BURIED", f"bury {job} 7" if job % 2 else f"delete {job}")
        # Long names fill the log as quickly as hours of work.
        for tube in range(500):
            client.expect("USING .*", f"use {tube % 2:0>200}")
    client.expect("OUT_OF_MEMORY", "put 0 0 60", b"is refused")
    server.kill()
    assert not any((disk / it).exists() for it in RESERVES)
    shutil.copytree(disk, data, ignore=shutil.ignore_patterns("filler", "*.sock"), dirs_exist_ok=True)
    os.close(descriptor)
    return [SMALL_SEGMENTS]


def fill(path: Path) -> None:
    with open(path, "ab", buffering=0) as filler:
        try:
            while True:
                filler.write(bytes(BIG))
        except OSError as error:
            assert error.errno == errno.ENOSPC, error
