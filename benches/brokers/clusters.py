"""Three-node clusters of each broker. They listen only on 127.0.0.1, and keep all files in one directory."""

import contextlib
import json
import os
import secrets
import signal
import socket
import subprocess
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TypeVar

import clients
from clients import HOST, QUEUE

NODES = range(3)
START_TIMEOUT_SECONDS = 180
T = TypeVar("T")


class Cluster(ABC):
    """Each node is a process group, because RabbitMQ starts through shell scripts."""

    def __init__(self, program: str, home: Path) -> None:
        self.program = program
        self.home = home
        self.processes: list[subprocess.Popen[bytes]] = []
        self.nodes: list[subprocess.Popen[bytes]] = []
        *ports, self.spare_port = free_ports(2 * len(NODES) + 1)
        self.client_ports, self.peer_ports = ports[: len(NODES)], ports[len(NODES) :]

    @abstractmethod
    def start(self) -> None:
        """Starts the nodes, and creates a queue with three replicas."""

    @abstractmethod
    def connect(self, node: int) -> clients.Client:
        """Opens a connection to a node."""

    @abstractmethod
    def leader(self) -> int:
        """The node that leads the queue. Fails unless the queue has three replicas."""

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Starts the cluster, and kills all its processes at the end."""
        try:
            self.start()
            yield
        finally:
            for process in reversed(self.processes):
                kill(process)

    def usage(self) -> tuple[float, int]:
        """The CPU seconds and resident bytes of all nodes together."""
        groups, ticks, pages = {node.pid for node in self.nodes}, 0, 0
        for path in Path("/proc").glob("[0-9]*/stat"):
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                fields = path.read_text().rpartition(")")[2].split()
                if int(fields[2]) in groups:
                    ticks += int(fields[11]) + int(fields[12])
                    pages += int(fields[21])
        return ticks / os.sysconf("SC_CLK_TCK"), pages * os.sysconf("SC_PAGE_SIZE")

    def spawn(self, *command: str, env: dict[str, str] | None = None) -> subprocess.Popen[bytes]:
        with open(self.home / "output", "ab") as log:
            process = subprocess.Popen(
                command, env=env, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )
        self.processes.append(process)
        return process

    def write(self, name: str, text: str) -> str:
        """Writes a private file, and returns its path."""
        path = self.home / name
        path.touch(0o600)
        path.write_text(text)
        return str(path)

    def probe(self) -> None:
        """Fails unless every node accepts clients."""
        # nats-py would retry by itself, and log each attempt.
        for port in self.client_ports:
            socket.create_connection((HOST, port)).close()

    def eventually(self, attempt: Callable[[], T]) -> T:
        """Repeats `attempt` until it succeeds. Each library has its own errors for a node that is starting."""
        deadline = time.monotonic() + START_TIMEOUT_SECONDS
        while True:
            try:
                return attempt()
            except Exception as error:
                if time.monotonic() > deadline or any(it.poll() is not None for it in self.processes):
                    raise RuntimeError((self.home / "output").read_text()[-4000:]) from error
                time.sleep(0.2)


class Beanpole(Cluster):
    """Three members with default settings."""

    def start(self) -> None:
        secret = self.write("secret", secrets.token_hex(32))
        for node in NODES:
            (self.home / str(node)).mkdir()
            settings = f"""
                data_dir = "{self.home / str(node)}"
                listen = "{HOST}"
                port = {self.client_ports[node]}
                [cluster]
                listen = "{HOST}:{self.peer_ports[node]}"
                secret_file = "{secret}"
            """
            self.nodes.append(self.spawn(self.program, "--config", self.write(f"{node}.toml", settings)))
        others = [f"{HOST}:{port}" for port in self.peer_ports[1:]]
        self.eventually(lambda: self.administer("init", *others))
        self.eventually(self.probe)

    def connect(self, node: int) -> clients.Beanpole:
        return clients.Beanpole(self.client_ports[node])

    def leader(self) -> int:
        members = json.loads(self.administer("status", "--json"))["members"]
        roles = {int(it["address"].rpartition(":")[2]): it["role"] for it in members}
        return leader_among([roles[port] for port in self.peer_ports])

    def administer(self, *words: str) -> bytes:
        return output(self.program, "cluster", *words, "--data-dir", str(self.home / "0"))


class RabbitMq(Cluster):
    """A quorum queue with default settings, which confirms a message after an fsync on a quorum."""

    def start(self) -> None:
        self.write(".erlang.cookie", secrets.token_hex(32))
        # Erlang would otherwise start an epmd that outlives the cluster.
        self.spawn("epmd", "-address", HOST, "-port", str(self.spare_port))
        peers = [f"cluster_formation.classic_config.nodes.{it + 1} = {self.name(it)}" for it in NODES]
        for node in NODES:
            settings = [
                f"listeners.tcp.1 = {HOST}:{self.client_ports[node]}",
                f"distribution.listener.interface = {HOST}",
                "cluster_formation.peer_discovery_backend = classic_config",
                *peers,
            ]
            environment = self.environment() | {
                "RABBITMQ_NODENAME": self.name(node),
                "RABBITMQ_DIST_PORT": str(self.peer_ports[node]),
                "RABBITMQ_CONFIG_FILE": self.write(f"{node}.conf", "\n".join(settings) + "\n"),
                "RABBITMQ_ENABLED_PLUGINS_FILE": self.write(f"{node}.plugins", "[]."),
                "RABBITMQ_MNESIA_BASE": str(self.home / str(node)),
                "RABBITMQ_LOG_BASE": str(self.home / "logs"),
            }
            self.nodes.append(self.spawn(self.program, env=environment))
        self.eventually(self.probe)
        with contextlib.closing(self.connect(0)) as client:
            client.create_queue()

    def connect(self, node: int) -> clients.RabbitMq:
        return clients.RabbitMq(self.client_ports[node])

    def leader(self) -> int:
        command = ["rabbitmq-queues", "-n", self.name(0), "quorum_status", QUEUE, "--formatter=json"]
        rows = map(dict, json.loads(output(*command, env=self.environment())))
        roles = {row["Node Name"]: row["Raft State"] for row in rows}
        return leader_among([roles[self.name(node)] for node in NODES])

    def name(self, node: int) -> str:
        return f"rabbit{node}@localhost"

    def environment(self) -> dict[str, str]:
        distribution = "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}"
        # The syslog client opens a UDP socket even if it is unused.
        syslog = "-syslog protocol {rfc3164,udp,[{ip,{127,0,0,1}}]}"
        return {
            "PATH": os.environ["PATH"],
            "HOME": str(self.home),
            "LANG": "C.UTF-8",
            "ERL_EPMD_ADDRESS": HOST,
            "ERL_EPMD_PORT": str(self.spare_port),
            "ERL_FLAGS": f"{distribution} {syslog}",
            # The command-line tools replace ERL_FLAGS.
            "RABBITMQ_CTL_ERL_ARGS": distribution,
        }


class Nats(Cluster):
    """JetStream with an fsync after every write. The setting needs NATS 2.10."""

    sync_interval = "always"

    def start(self) -> None:
        routes = ", ".join(f'"nats://{HOST}:{port}"' for port in self.peer_ports)
        for node in NODES:
            settings = f"""
                server_name: n{node}
                listen: "{HOST}:{self.client_ports[node]}"
                jetstream {{ store_dir: "{self.home / str(node)}", sync_interval: "{self.sync_interval}" }}
                cluster {{ name: bench, listen: "{HOST}:{self.peer_ports[node]}", routes: [{routes}] }}
            """
            self.nodes.append(self.spawn(self.program, "-c", self.write(f"{node}.conf", settings)))
        self.eventually(self.probe)
        with contextlib.closing(self.connect(0)) as client:
            self.eventually(client.create_queue)

    def connect(self, node: int) -> clients.Nats:
        return clients.Nats(self.client_ports[node])

    def leader(self) -> int:
        with contextlib.closing(self.connect(0)) as client:
            return int(client.leader_name().removeprefix("n"))


class NatsUnsynced(Nats):
    """JetStream's default, which acknowledges messages before they are synced."""

    sync_interval = "2m"


def kill(process: subprocess.Popen[bytes]) -> None:
    """Sends SIGKILL to the group that `process` leads, and waits for its end."""
    if process.returncode is None:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def leader_among(roles: list[str]) -> int:
    if sorted(roles) != ["follower", "follower", "leader"]:
        raise ConnectionError(f"expected a leader and two followers: {roles}")
    return roles.index("leader")


def output(*command: str, env: dict[str, str] | None = None) -> bytes:
    return subprocess.run(command, env=env, check=True, capture_output=True).stdout


def free_ports(count: int) -> list[int]:
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(socket.create_server((HOST, 0))) for _ in range(count)]
        return [server.getsockname()[1] for server in servers]
