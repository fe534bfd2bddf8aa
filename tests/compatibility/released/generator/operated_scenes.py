"""Scenes with failure records, schedules, operators' pauses and credentials.

Each makes the same changes twice: the `early` ones end up in a checkpoint, and the `late` ones only
in the log. Each returns the secrets of its tokens by name.
"""

import shutil
from collections.abc import Callable, Sequence
from pathlib import Path

from . import formats
from .harness import BIG, LONG, SMALL_SEGMENTS, YEAR, Client, Clock, Host, Server, wait_until

ZONES = {"early": "Europe/Berlin", "late": "Asia/Kolkata"}
FOREVER = "40000d"
TOKENS_FILE = "anonymous: put=* work=* look=* manage=*\n"

# As with `MEMBER_ADDRESSES`, no other test listens on these.
HOSTS = ["127.0.112.%d" % member for member in (1, 2, 3)]
LEAVER = "127.0.112.4"
BASE_PORT = "11500"
# The metrics port would be on 127.0.0.1, where any program may have taken it.
MEMBER_VARIABLES = {"BEANPOLE_SEGMENT_SIZE_MAX": "1M", "BEANPOLE_METRICS": "127.0.0.1:0"}
# What `cluster create` prints when it is ready, if its output is not a terminal.
CREATED = "so it has no secrets"

Secrets = dict[str, str]


def operated(program, home):
    """A single server, with some of its failure records in run files."""
    clock, data = Clock(home), home / "1" / "data"
    operator = single_operator(program, home, clock.variables)
    flags = single_flags(home) + ["-z", str(BIG), "--memory", "96M"]
    server = Server(program, home / "1", flags, operator.variables)
    server.port()
    secrets = change_all(operator, server.client, clock, "early")
    evict_dead_letters(server.client(), data)
    # A backup forces a checkpoint.
    operator.run("backup", "--to", str(home / "backup"))
    assert holds(data / "runs", b"early disconnects")
    assert not holds(home / "backup" / "checkpoints", b"early disconnects")
    secrets |= change_all(operator, server.client, clock, "late")
    revoke(operator)
    server.kill()
    assert formats.checkpoint_records(data, formats.COLD_BYTES)
    return secrets


def single_operator(program, home, variables=None):
    return Host(program, home / "1", ["--data-dir", str(home / "1" / "data")], variables)


def single_flags(home):
    """A server checks tokens only if it has a tokens file."""
    (home / "tokens").write_text(TOKENS_FILE)
    return SMALL_SEGMENTS + ["--tokens", str(home / "tokens")]


def evict_dead_letters(client, data):
    """Puts urgent jobs in front of the early dead letters until those are in a run file."""
    client.expect("USING early-failed", "use early-failed")
    jobs = []
    while not holds(data / "runs", b"early disconnects"):
        jobs += [client.put(0, 0, 60, b"filler".ljust(BIG, b"\0")) for _ in range(4)]
    # The others would only make the checkpoint long.
    for job in jobs[:-8]:
        client.expect("DELETED", f"delete {job}")


def holds(directory, text):
    """Whether a complete file in this directory contains `text`."""
    files = [file for file in directory.iterdir() if not file.suffix]
    return any(text in file.read_bytes() for file in files)


def created(
    program,
    home,
    finish: Callable[[Host, Clock], Secrets] = lambda operator, clock: {},
    agent_flags: Sequence[str] = (),
):
    """Three members, an agent and an operator's profile, from the set-up commands.

    `finish` gets the operator and the clock before they are killed, and returns more secrets.
    """
    clock = Clock(home)
    first, second, third = members = member_hosts(program, home, clock.variables)
    agent = Host(program, home / "agent", (), clock.variables)
    operator = remote_operator(program, home, clock.variables)

    # So that the tests use these certificates, and not renewed ones.
    first.start("cluster", "create", "--certificate-life", FOREVER, *place(HOSTS[0]))
    first.wait_for(CREATED)
    secrets = invite(first, clock)
    for member, host in ((second, HOSTS[1]), (third, HOSTS[2])):
        member.start("join", secrets["member invitation"], *place(host))
        member.wait_for("This host is member ")
    operator.run("login", secrets["used-up invitation"])
    Host(program, home / "other", (), clock.variables).run("login", secrets["admin invitation"])
    joining = ["--join", secrets["agent invitation"], "--foreground", *agent_flags]
    agent.start("agent", *joining, "--listen", "127.0.0.1:0")
    port = int(agent.wait_for(r"listening on 127\.0\.0\.1:(\d+)\D")[1])

    def connect():
        return Client(member_data(first) / "client.sock")

    secrets |= change_all(operator, connect, clock, "early")
    for member in members:
        member.run("backup", "--to", str(member.home / "backup"))
    secrets |= change_all(operator, connect, clock, "late")
    producer = Client(port)
    producer.expect("USING app", "use app")
    producer.put(0, 0, 60, b"put through the agent")
    producer.close()
    revoke(operator)
    secrets |= finish(operator, clock)
    for host in (agent, *members):
        host.kill()
    return secrets


def plain_cluster(
    program: str,
    home: Path,
    variables: dict[str, str] | None = None,
    flags: Sequence[Sequence[str]] = ((), (), ()),
) -> tuple[list[Host], Host]:
    """Three running members without jobs, and an operator. All members get the `variables`, and each its `flags`."""
    clock = Clock(home)
    first, *others = members = member_hosts(program, home, clock.variables | (variables or {}))
    first.start("cluster", "create", "--certificate-life", FOREVER, *place(HOSTS[0]), *flags[0])
    first.wait_for(CREATED)
    for member, host, own in zip(others, HOSTS[1:], flags[1:], strict=True):
        member.start("join", first.run("cluster", "invite")["token"], *place(host), *own)
        member.wait_for("This host is member ")
    wait_until("all members vote", lambda: first.run("cluster", "status")["voters"] == [[1, 2, 3]])
    operator = remote_operator(program, home, clock.variables)
    operator.run("login", first.run("cluster", "invite", "--admin", "ops")["token"])
    return members, operator


def place(host):
    return ["--address", host, "--port", BASE_PORT, "--foreground"]


def created_backup(program, home):
    """A backup of that cluster. The answers are those of a single server restored from it."""
    secrets = created(program, home, lambda operator, clock: back_up(operator))
    shutil.rmtree(home / "1")
    # The ids of later jobs follow the time of the restore, and the tests take them as lower bounds.
    single_operator(program, home, Clock(home).variables).run("restore", "--from", str(home / "backup"))
    return secrets


def rotated(program: str, home: Path) -> Secrets:
    """That cluster after a key rotation, and a backup. The host `other` has not followed."""

    def rotate(operator: Host, clock: Clock) -> Secrets:
        old_key = operator.run("cluster", "recovery-key")["recovery_key"]
        assert operator.run("cluster", "rotate")["hosts_behind"] == ["deputy"]
        return {"old recovery key": old_key} | back_up(operator)

    return created(program, home, rotate)


def maintained(program: str, home: Path) -> Secrets:
    """That cluster with dismissed advice, a backup host and its series, and an agent that fails fast."""

    def maintain(operator: Host, clock: Clock) -> Secrets:
        leaver = Host(program, home / "leaver", (), clock.variables | MEMBER_VARIABLES)
        leaver.start("join", operator.run("cluster", "invite")["token"], *place(LEAVER))
        leaver.wait_for("This host is member 4")
        operator.run("cluster", "remove", "4")
        leaver.kill()
        shutil.rmtree(leaver.home)
        assert "is dismissed" in operator.run("cluster", "dismiss", "removed-member")["text"]

        nightly = Host(program, home / "nightly", (), clock.variables | {"BEANPOLE_PROFILE": "default"})
        nightly.run("login", operator.run("cluster", "invite", "--backup", "nightly")["token"])
        nightly.run("backup", "--to", f"{home}/backup/", "--keep", "7")
        return {}

    return created(program, home, maintain, ["--fail-after", "1s"])


def back_up(operator: Host) -> Secrets:
    operator.run("backup", "--to", str(operator.home.parent / "backup"))
    return {"recovery key": operator.run("cluster", "recovery-key")["recovery_key"]}


def member_hosts(program, home, variables=None):
    variables = MEMBER_VARIABLES | (variables or {})
    members = [Host(program, home / str(at), (), variables) for at in range(1, len(HOSTS) + 1)]
    for member in members:
        member.options = ["--data-dir", str(member_data(member))]
    return members


def remote_operator(program, home, variables=None):
    """Without the variable, commands would prefer a server that is installed on this machine."""
    return Host(program, home / "operator", (), {"BEANPOLE_PROFILE": "default"} | (variables or {}))


def member_data(member):
    return member.home / "beanpole" / "member"


def invite(member, clock):
    """Invitations that stay open for decades, though none can be valid for more than 30 days.

    They are issued while the clock is ahead, by less than the 30 years of the CA. That also removes
    the invitation of `cluster create`, which would otherwise vanish from `token list` one day.
    """
    options = {
        "member invitation": ["--uses", "3"],
        "agent invitation": ["--agent", "app", "--allow", "put=app", "work=app"],
        "admin invitation": ["--admin", "deputy", "--uses", "2"],
        "used-up invitation": ["--admin", "ops"],
        "unused invitation": ["--admin", "newcomer"],
        "revoked invitation": ["--admin", "intruder"],
        "read-only invitation": ["--admin", "auditor", "--read-only"],
        "fleet invitation": ["--agent", "web", "--allow", "put=app", "--fleet"],
    }
    clock.advance(29 * YEAR)
    invitations = {name: member.run("cluster", "invite", *it) for name, it in options.items()}
    clock.advance(-29 * YEAR)
    member.run("token", "revoke", invitations["revoked invitation"]["name"])
    return {name: invitation["token"] for name, invitation in invitations.items()}


def change_all(operator, connect, clock, name):
    """Adds everything under names that begin with `name`."""
    permissions = {
        "shop": [f"put={name}-mail"],
        "worker": [f"work={name}-*"],
        "monitor": ["look=*", f"manage={name}-video"],
        "revoked": ["put=*"],
    }
    secrets = {}
    for role, allowed in permissions.items():
        allow = [f"--allow={permission}" for permission in allowed]
        secrets[f"{name}-{role}"] = operator.run("token", "new", f"{name}-{role}", *allow)["token"]
    fail_jobs(operator, connect, f"auth {name}-worker {secrets[f'{name}-worker']}", name)
    run_schedule(operator, clock, name)
    operator.run("tube", "put", f"{name}-paused", "in a tube that an operator has paused")
    operator.run("tube", "pause", f"{name}-paused")
    operator.run("tube", "pause", f"{name}-empty", "--for", str(LONG))
    return secrets


def fail_jobs(operator, connect, auth, name):
    """A failed job for each reason, and one that waits for its backoff."""

    def put(tube, body, ttr=600):
        options = ["--priority", "9", "--ttr", str(ttr)]
        return operator.run("tube", "put", f"{name}-{tube}", f"{name} {body}", *options)["id"]

    def reserve(job):
        worker = connect()
        worker.expect("AUTHORIZED", auth)
        worker.expect("RESERVED .*", f"reserve-job {job}")
        return worker

    def wait_for(job, **fields):
        def is_so():
            return fields.items() <= operator.run("tube", "job", str(job))["job"].items()

        wait_until(f"job {job} has {fields}", is_so)

    dead_letter = f"dead_letter={name}-failed"
    operator.run("tube", "set", f"{name}-mail", "max_failures=2", dead_letter)
    job = put("mail", "disconnects")
    for _ in range(2):
        reserve(job).close()
        wait_for(job, state="ready")

    operator.run("tube", "set", f"{name}-video", "max_failures=1")
    job = put("video", "takes too long", ttr=1)
    worker = reserve(job)
    wait_for(job, state="buried")
    worker.close()

    operator.run("tube", "set", f"{name}-news", "expire=1s", dead_letter)
    wait_for(put("news", "expires"), tube=f"{name}-failed")
    # Otherwise it would expire again while a test looks at it after the retry.
    operator.run("tube", "set", f"{name}-news", f"expire={FOREVER}")

    job = put("mail", "is buried by its worker")
    worker = reserve(job)
    worker.expect("BURIED", f"bury {job} 7")
    worker.close()

    put("failed", "has no origin")

    operator.run("tube", "set", f"{name}-sync", f"backoff={FOREVER}")
    job = put("sync", "backs off")
    reserve(job).close()
    wait_for(job, state="delayed")


def run_schedule(operator, clock, name):
    """A schedule that has run once. Its tube is then full, so all later runs are skipped."""
    tube = f"{name}-report"
    rules = ["schedule=* * * * *", f"schedule_zone={ZONES[name]}", "max_jobs=1"]
    operator.run("tube", "set", tube, *rules, f"schedule_body={name} report", "schedule_ttr=5m")
    clock.advance(60)

    def last_run():
        return operator.run("tube", "show", tube)["schedules"][0]["last_run"]

    wait_until("the schedule has run", last_run)


def revoke(operator):
    """The early token is then in the checkpoint, and its revocation only in the log."""
    for name in ZONES:
        operator.run("token", "revoke", f"{name}-revoked")
