"""Scenes with a damaged file, with the space that a server owns, and with a full disk."""

import errno
import os
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from . import formats
from .harness import BIG, SMALL_SEGMENTS, Client, Clock, Host, Server, spawn, wait_until
from .operated_scenes import Secrets, holds, member_data, plain_cluster, single_flags, single_operator

COLD_VARIABLES = {"BEANPOLE_MEMORY": "96M", "BEANPOLE_JOB_SIZE_MAX": str(BIG)}
# On a busy machine, large jobs would otherwise cause elections, which close the connections of clients.
SLOW_TIMEOUTS = {"election_min_ms": 2000, "election_max_ms": 4000, "lease_ms": 20000}
SLOW_VARIABLES = {f"BEANPOLE_CLUSTER_{key.upper()}": str(value) for key, value in SLOW_TIMEOUTS.items()}
COLD_JOBS, FILLERS = 4, 8
IN_NAMESPACE = ["unshare", "--map-root-user", "--mount", "sh", "-c"]
# Mounts a small disk that only the server sees. Its arguments are the directory and the command.
ON_SMALL_DISK = [*IN_NAMESPACE, 'mount -t tmpfs -o size=24m,mode=700 tmpfs "$0" && exec "$@"']
# The same for a copy of the directory, which the second argument names. It leaves 4 MiB free.
ON_FILLED_DISK = [
    *IN_NAMESPACE,
    'mount -t tmpfs -o size=$(($(du -sb "$1" | cut -f1) + (4 << 20))),mode=700 tmpfs "$0" '
    '&& cp -a --sparse=never "$1/." "$0" && shift && exec "$@"',
]
SPARES = ("checkpoints/spare-1", "checkpoints/spare-2")
# The job whose body is lost, and the position of `Lost` in the enum `Standing`.
UNREADABLE_JOB, LOST = 1, 2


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


def outdated(program: str, home: Path) -> Secrets:
    """Three members. The third has missed a snapshot that does not fit beside its own files, and has marked those.

    It is killed as it restarts, so the next start has to remove them, and to download the queue.
    """
    members, operator = cluster_with_run_files(program, home, b"old")
    third, data = members[2], member_data(members[2])
    third.kill()
    operator.run("tube", "clear", "cold", "--yes")
    evict_cold_jobs(Client(member_data(members[0]) / "client.sock"), members[:2])
    saved = data.rename(home / "saved")
    data.mkdir(mode=0o700)
    third.start("--config", str(data / "config.toml"), wrapper=[*ON_FILLED_DISK, str(data), str(saved)])
    third.wait_for("rejected a snapshot")
    # The descriptor keeps the disk after the server has ended.
    descriptor = os.open(f"/proc/{third.process.pid}/root{data}", os.O_RDONLY)
    # Children are not traced, because the server first lets one check its settings.
    threads = ",".join(os.listdir(f"/proc/{third.process.pid}/task"))
    tracing = ["strace", "--output=/dev/null", f"--attach={threads}", "--trace=execve"]
    strace = spawn([*tracing, "--inject=execve:error=ENOENT:signal=KILL"], stderr=subprocess.PIPE)
    assert b"attached" in strace.stderr.readline()
    wait_until("it restarts", lambda: third.process.poll() is not None)
    for member in members:
        member.kill()
    shutil.copytree(f"/proc/self/fd/{descriptor}", data, ignore=shutil.ignore_patterns("*.sock"), dirs_exist_ok=True)
    os.close(descriptor)
    assert (data / "outdated").exists() and holds(data / "runs", b"old job 0") and not cold_run_files(data)
    return {}


def cluster_with_run_files(program: str, home: Path, word: bytes = b"cold") -> tuple[list[Host], Host]:
    """The last jobs of the tube `cold` are only in run files, so no member can get them from its own log."""
    members, operator = plain_cluster(program, home, COLD_VARIABLES | SLOW_VARIABLES)
    # The others have saved these settings when they joined, and the tests start all three without the variables.
    config = member_data(members[0]) / "config.toml"
    timeouts = "".join(f"{key} = {value}\n" for key, value in SLOW_TIMEOUTS.items())
    config.write_text(f"job_size_max = {BIG}\n{config.read_text()}{timeouts}")
    evict_cold_jobs(Client(member_data(members[0]) / "client.sock"), members, word)
    return members, operator


def evict_cold_jobs(client: Client, servers: Sequence[Host], word: bytes = b"cold") -> None:
    """Puts jobs into the tube `cold`, whose bodies are then neither in the checkpoints nor in the replayed log.

    The bodies begin with `word`. The last option of each server is its data directory.
    """
    directories = [Path(server.options[-1]) for server in servers]
    client.expect("USING cold", "use cold")
    for at in range(COLD_JOBS):
        client.put(100 + at, 0, 600, b"%s job %d" % (word, at))
    fillers: list[int] = []
    while not all(holds(data / "runs", word + b" job 0") for data in directories):
        fillers += [client.put(0, 0, 60, b"filler".ljust(BIG, b"\0")) for _ in range(4)]
    # The last ones stay in front, or the jobs would return to memory.
    for job in fillers[:-FILLERS]:
        client.expect("DELETED", f"delete {job}")
    # A backup forces a checkpoint if the log has grown, and the second one purges the log before the first.
    for _ in range(2):
        client.expect("PAUSED", "pause-tube default 0")
        for server in servers:
            server.run("backup", "--to", f"{server.home}/backups/", "--keep", "1")
    assert not holds(directories[-1] / "checkpoints", word + b" job 0")
    client.close()


def damage_run_file(data: Path) -> str:
    """Cuts the end off a run file, and returns its name. A damaged body would be repaired without a copy of the queue."""
    [run] = cold_run_files(data)
    os.truncate(run, run.stat().st_size - 100)
    return run.name


def cold_run_files(data: Path) -> list[Path]:
    return [file for file in (data / "runs").glob("run-*[0-9a-f]") if b"cold job 0" in file.read_bytes()]


def unreadable(program: str, home: Path) -> Secrets:
    """A single server that has set aside a job with a damaged body, and has moved all jobs out of the damaged file.

    The checkpoint has the buried job. In the log, it is kicked, given back by a reserve, and buried again.
    """
    operator, data = single_operator(program, home, Clock(home).variables), home / "1" / "data"
    server = Server(program, home / "1", single_flags(home), operator.variables | COLD_VARIABLES)
    evict_cold_jobs(server.client(), [operator])
    [run] = cold_run_files(data)
    with open(run, "r+b") as file:
        file.seek(file.read().index(b"cold job 0"))
        file.write(b"b")
        file.flush()
        os.fsync(file.fileno())
    client = server.client()

    def is_buried() -> bool:
        return client.fields(f"stats-job {UNREADABLE_JOB}", "state") == "state=buried"

    def is_only_problem() -> bool:
        return [it["kind"] for it in operator.run("cluster", "status")["problems"]] == ["unreadable-job"]

    client.expect("INTERNAL_ERROR", f"peek {UNREADABLE_JOB}")
    wait_until("the job is set aside", is_buried)
    wait_until("the damaged file is gone", lambda: not run.exists() and is_only_problem())
    operator.run("backup", "--to", str(home / "backup"))
    # The two commands are sent together, because the server would soon bury the ready job by itself.
    client.socket.sendall(b"kick-job %d\r\nreserve-job %d\r\n" % (UNREADABLE_JOB, UNREADABLE_JOB))
    assert [client.replies.readline() for _ in range(2)] == [b"KICKED\r\n", b"INTERNAL_ERROR\r\n"]
    wait_until("the job is set aside", is_buried)
    assert is_only_problem()
    server.kill()
    burial = formats.string("cold") + bytes([formats.BURIED])
    assert holds(data / "checkpoints", burial) or holds(data / "runs", burial)
    assert formats.log_has(data, formats.GIVE_BACK, UNREADABLE_JOB, 0, rb"\Z")
    assert (data / "unreadable").read_bytes().endswith(bytes([1, UNREADABLE_JOB, LOST]))
    assert (data / "integrity").exists() and holds(data / "runs", b"bold job 0")
    return {}


def spares(program: str, home: Path) -> list[list[str]]:
    """A server with free space that owns spare checkpoint files, and recycled and blank log segments.

    The recycled segments still have the records of deleted jobs. The replayed log has a record with a sum.
    """
    operator, data = single_operator(program, home), home / "1" / "data"
    server = Server(program, home / "1", SMALL_SEGMENTS)
    client = server.client()
    client.expect("USING spares", "use spares")
    client.put(9, 0, 600, b"is in the checkpoint")
    for _ in range(2):
        for _ in range(40):
            client.expect("DELETED", f"delete {client.put(0, 0, 60, b'is deleted'.ljust(60_000, bytes(1)))}")
        # A backup forces a checkpoint, and the second one purges the log before the first.
        operator.run("backup", "--to", f"{home}/backups/", "--keep", "1")
    client.put(8, 0, 600, b"is in a long record of the log".ljust(10_000, b"\0"))

    def owns_all() -> bool:
        is_recycled = any(b"is deleted" in it.read_bytes() for it in data.glob("wal/spare-*[0-9]"))
        return is_recycled and any(data.glob("wal/blank-*[0-9]")) and all((data / it).exists() for it in SPARES)

    wait_until("it owns each kind of spare", owns_all)
    server.kill()
    assert owns_all()
    assert any(it.has_sum and b"is in a long record" in it.payload for it in formats.replayed_entries(data))
    return [SMALL_SEGMENTS]


def full(program: str, home: Path) -> list[list[str]]:
    """A server that has refused puts, and has gone on in its own files since another program filled its disk.

    Its newest checkpoint has overwritten a spare, and so is shorter than its file.
    """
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

    def has_long_checkpoint() -> bool:
        file = formats.newest_checkpoint_file(disk)
        return file is not None and formats.read_checkpoint(file)[1][-formats.FOOTER_BYTES :].startswith(b"beanfoot")

    for job in range(1, jobs):
        fill(disk / "filler")
        client.expect("RESERVED .*", f"reserve-job {job}")
        client.expect("DELETED|BURIED", f"bury {job} 7" if job % 2 else f"delete {job}")
        # Long names fill the log as quickly as hours of work.
        for tube in range(500):
            client.expect("USING .*", f"use {tube % 2:0>200}")
        if job > 1 and has_long_checkpoint():
            break
    client.expect("OUT_OF_MEMORY", "put 0 0 60", b"is refused")
    server.kill()
    assert has_long_checkpoint()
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
