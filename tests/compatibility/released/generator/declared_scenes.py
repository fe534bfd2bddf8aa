"""Scenes with a declared cluster. They use the addresses of `operated_scenes`."""

import json
from collections.abc import Callable
from pathlib import Path

from . import pattern_scenes
from .agent_scenes import SHARED_LINES, beside
from .harness import Client, Clock, Host, wait_until
from .operated_scenes import BASE_PORT, FOREVER, HOSTS, Secrets, member_data, member_hosts, remote_operator

PEERS = [f"{host}:{int(BASE_PORT) + 90}" for host in HOSTS]
DECLARATION = f"""\
peers = {json.dumps(PEERS)}
secret_file = "members.secret"

[agents.app]
secret_file = "app.secret"
allow = ["put=app", "work=app"]

[operators.ops]
secret_file = "ops.secret"
allow = ["admin", "put=*", "work=*", "look=*", "manage=*"]

[tubes.mail]
max_failures = 3
dead_letter = "failed"
"""
# As in `pattern_scenes`, `coalesce` and `expire` come only from the most specific pattern of a tube.
RULES = f"""
[tubes."*"]
max_failures = 1
max_jobs = 3

[tubes.free]
max_failures = "off"
max_jobs = "off"

[tubes."keys.*"]
coalesce = true

[tubes."keys.own"]
max_jobs = 2

[tubes."keys.off"]
coalesce = "off"

[tubes."old.*"]
expire = "1s"

[tubes."old.eu.*"]
backoff = "{FOREVER}"

[tubes.tries]
max_deliveries = 2
"""
# See `EFFECTS` in `pattern_scenes`.
EFFECTS = {
    "other": (3, "buried"),
    "free": (pattern_scenes.PUTS, "ready"),
    "keys.merged": (1, "buried"),
    "keys.own": (2, "buried"),
    "keys.off": (3, "buried"),
    "old.eu.paris": (3, "buried"),
}


def declared(
    program: str,
    home: Path,
    declaration: str = DECLARATION,
    extend: Callable[[list[Host], Host], None] = lambda members, operator: None,
) -> Secrets:
    """Three members, an agent and an operator's profile, from one declaration.

    `extend` gets the members and the operator before the checkpoints are made.
    """
    clock, folder = Clock(home), home / "declaration"
    declare(folder, declaration)
    # So that the tests use these certificates, and not renewed ones.
    members = member_hosts(program, home, clock.variables | {"BEANPOLE_TLS_CERTIFICATE_LIFE": FOREVER})
    start_all(members, home)

    def all_vote() -> bool:
        statuses = [member.ask("cluster", "status")[1] or {} for member in members]
        return all(status.get("voters") == [[1, 2, 3]] for status in statuses)

    wait_until("all members vote", all_vote)
    # As the manual advises. A build that did not find the data could then form no new cluster.
    declare(folder, "form = false\n" + declaration)

    def access(name: str) -> list[str]:
        return ["--peers", ",".join(PEERS), "--secret-file", str(folder / f"{name}.secret")]

    agent = Host(program, home / "agent", (), clock.variables)
    agent.start("agent", *access("app"), "--listen", "127.0.0.1:0")
    producer = Client(int(agent.wait_for(r"listening on 127\.0\.0\.1:(\d+)\D")[1]))
    producer.expect("USING app", "use app")
    producer.put(0, 0, 60, b"put through the agent")
    producer.close()
    operator = remote_operator(program, home, clock.variables)
    operator.run("login", *access("ops"))
    operator.run("tube", "put", "mail", "early")
    extend(members, operator)
    for member in members:
        # A backup forces a checkpoint.
        member.run("backup", "--to", str(member.home / "backup"))
    operator.run("tube", "put", "mail", "late")
    for host in (agent, *members):
        host.kill()
    return {}


def declared_rules(program: str, home: Path) -> Secrets:
    """That cluster with inherited rules, and with the stored files of a declared shared agent on its first host."""

    def extend(members: list[Host], operator: Host) -> None:
        def connect() -> Client:
            return Client(member_data(members[0]) / "client.sock")

        for tube, (jobs, state) in EFFECTS.items():
            pattern_scenes.expect_effects(operator, connect(), tube, jobs, state)
        pattern_scenes.wait_for_job(operator, pattern_scenes.release(connect(), "tries", 2), "tries", "buried")
        pattern_scenes.wait_for_job(operator, operator.run("tube", "put", "old.gone", "x")["id"], "old.gone", "buried")
        assert operator.run("tube", "list", "old.eu.*")["tubes"][0]["ready"] == 2
        agent = beside(members[0], "agent")
        agent.start("agent", "--declaration", str(home / "declaration" / "cluster.toml"), "--foreground")
        agent.wait_for("connected to a member")
        agent.kill()
        state = members[0].home / "beanpole" / "agent"
        assert all((state / it).exists() for it in ("shared", "declared-peers", "declared-secret"))

    return declared(program, home, f'shared_agent = "{SHARED_LINES[0]}"\n{DECLARATION}{RULES}', extend)


def declare(folder: Path, text: str) -> None:
    folder.mkdir(exist_ok=True)
    files = {f"{name}.secret": f"{name:-<40}\n" for name in ("members", "app", "ops")}
    for name, contents in (files | {"cluster.toml": text}).items():
        # Renamed, so that no member reads a part of it.
        draft = folder / "draft"
        draft.write_text(contents)
        draft.chmod(0o600)
        draft.rename(folder / name)


def start_all(members: list[Host], home: Path) -> None:
    declaration = str(home / "declaration" / "cluster.toml")
    for member, address in zip(members, PEERS, strict=True):
        member.start("member", "--declaration", declaration, "--address", address)
