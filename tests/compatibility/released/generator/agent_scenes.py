"""Scenes with shared agents, and with agents that fall silent or crash. They use the addresses of `operated_scenes`."""

import contextlib
import re
import signal
from pathlib import Path

from . import formats
from .harness import LONG, Client, Clock, Host, wait_until
from .operated_scenes import BASE_PORT, HOSTS, Secrets, member_data, plain_cluster
from .overrun_scenes import wait_for_state

# The line of the shared agent on each host. The third one serves no client on loopback.
SHARED_LINES = [
    f"{HOSTS[0]}:{BASE_PORT} from=127.0.0.0/8 put=app work=app",
    f"{HOSTS[1]}:{BASE_PORT} from=10.0.0.0/24,127.0.0.0/8 put=app",
    f"{HOSTS[2]}:{BASE_PORT} from=10.0.0.0/24 put=* work=* look=*",
]
# The lease of an agent without `--lease`, in milliseconds. It is shorter by one after the agent has crashed.
UNSET_LEASE = 10_001


def shared_agents(program: str, home: Path) -> Secrets:
    """Three members with a shared agent each: from `cluster create`, from `join`, and from `agent --shared`."""
    flags = [["--shared-agent", line] for line in SHARED_LINES[:2]]
    members, operator = plain_cluster(program, home, flags=[*flags, []])
    for member in members[:2]:
        member.wait_for("The shared agent ")
        # A backup forces a checkpoint, so only the log has the token of the third agent.
        member.run("backup", "--to", str(member.home / "backup"))
    beside(members[2], "sharing").start_and_finish("agent", "--shared", SHARED_LINES[2])
    agents = [beside(member, "agent") for member in members]
    for agent in agents:
        agent.start("agent")
        agent.wait_for("connected to a member")
    producer = Client((HOSTS[1], int(BASE_PORT)))
    producer.expect("USING app", "use app")
    producer.put(0, 0, 60, b"put through the agent")
    producer.expect("UNKNOWN_COMMAND", "watch app")
    producer.close()
    with contextlib.suppress(ConnectionResetError):
        Client((HOSTS[2], int(BASE_PORT))).expect("", "use app")
    agents[2].wait_for("refused a client outside the networks")
    names = [token["name"] for token in operator.run("token", "list")["tokens"]]
    assert all(any(name.startswith(f"shared.{host}") for name in names) for host in HOSTS), names
    for host in (*agents, *members):
        host.kill()
    for member, line in zip(members, SHARED_LINES, strict=True):
        assert (member.home / "beanpole" / "agent" / "shared").read_text().strip() == line
    return {}


def beside(member: Host, name: str) -> Host:
    """Runs another process with the state directory of a member."""
    home = member.home.with_name(f"{name}-{member.home.name}")
    return Host(member.program, home, (), member.variables)


def silent(program: str, home: Path) -> Secrets:
    """Three members, with the jobs of agents that have fallen silent, and of agents that have crashed.

    The jobs of the silent agents stay reserved for more than a hundred years. The checkpoint has the
    sessions of the `early` agents, and the log has the rest. It also has a keyed put that has waited
    at a frozen member.
    """
    members, operator = plain_cluster(program, home)
    operator.run("tube", "set", "*", "max_failures=1")
    frozen, workers = [], []

    def work(tube: str) -> tuple[Host, int]:
        agent = Host(program, home / tube, (), Clock(home).variables)
        token = operator.run("cluster", "invite", "--agent", tube, "--allow", f"work={tube}")["token"]
        # The archive leaves out this directory.
        agent.start("agent", "--join", token, "--foreground", "--listen", "127.0.0.1:0", "--state-dir", "state")
        workers.append(Client(int(agent.wait_for(r"listening on 127\.0\.0\.1:(\d+)\D")[1])))
        job = operator.run("tube", "put", tube, tube, "--ttr", str(LONG))["id"]
        workers[-1].expect("RESERVED .*", f"reserve-job {job}")
        return agent, job

    def freeze(*hosts: Host) -> None:
        for host in hosts:
            host.process.send_signal(signal.SIGSTOP)

    for name in ("early", "late"):
        frozen.append(work(f"{name}-silent"))
        freeze(frozen[-1][0])
        detachments = count_detachments(members[0])
        agent, job = work(f"{name}-crashed")
        wait_until("the silent session is detached", lambda: count_detachments(members[0]) > detachments)
        agent.kill()
        data = member_data(members[0])
        wait_until("the crash is logged", lambda: formats.log_has(data, 0, 0, formats.DISCONNECT, rb"\Z"))
        if name == "early":
            for member in members:
                # A backup forces a checkpoint.
                member.run("backup", "--to", str(member.home / "backup"))
                assert all(has_detached_session(member, lease) for lease in (UNSET_LEASE, UNSET_LEASE - 1))
        wait_for_state(operator, job, "ready", failures=0)

    frozen.append(work("cut-off"))
    address = frozen[-1][0].wait_for(r"connected to a member.*?(127\.0\.112\.\d)")[1]
    absent = members[HOSTS.index(address)]
    present = next(member for member in members if member is not absent)
    producer = Client(member_data(absent) / "client.sock")
    producer.expect("KEYED", "key waits")
    freeze(frozen[-1][0], absent)
    producer.socket.sendall(b"put 9 0 600 10\r\nhas waited\r\n")
    detachment = (1, formats.DETACH_SESSIONS, members.index(absent) + 1, rb"\Z")
    wait_until("its sessions are detached", lambda: formats.log_has(member_data(present), *detachment))
    absent.process.send_signal(signal.SIGCONT)
    assert producer.replies.readline().startswith(b"INSERTED ")
    # The third variant of a key has the time since which the put has waited.
    wait_until("the put is marked", lambda: formats.log_has(member_data(present), b"has waited", 2))
    for _, job in frozen:
        wait_for_state(operator, job, "reserved", failures=0)
    for host in (*members, *(agent for agent, _ in frozen)):
        host.kill()
    return {}


def count_detachments(member: Host) -> int:
    ending = bytes([0, 0, formats.DETACH])
    return sum(entry.payload.endswith(ending) for entry in formats.replayed_entries(member_data(member)))


def has_detached_session(member: Host, lease: int) -> bool:
    """A lease has the hash of its token, its length, and its state, of which the second variant is `Detached`."""
    pattern = rb"\x01.{32}" + re.escape(formats.varint(lease)) + rb"\x01"
    sessions = formats.checkpoint_records(member_data(member), formats.SESSION)
    return any(re.search(pattern, session, re.DOTALL) for session in sessions)
