"""A scene with a declared cluster. It uses the addresses of `operated_scenes`."""

import json
from pathlib import Path

from .harness import Client, Clock, Host, wait_until
from .operated_scenes import BASE_PORT, FOREVER, HOSTS, Secrets, member_hosts, remote_operator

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


def declared(program: str, home: Path) -> Secrets:
    """Three members, an agent and an operator's profile, from one declaration."""
    clock, folder = Clock(home), home / "declaration"
    declare(folder, DECLARATION)
    # So that the tests use these certificates, and not renewed ones.
    members = member_hosts(program, home, clock.variables | {"BEANPOLE_TLS_CERTIFICATE_LIFE": FOREVER})
    start_all(members, home)

    def all_vote() -> bool:
        statuses = [member.ask("cluster", "status")[1] or {} for member in members]
        return all(status.get("voters") == [[1, 2, 3]] for status in statuses)

    wait_until("all members vote", all_vote)
    # As the manual advises. A build that did not find the data could then form no new cluster.
    declare(folder, "form = false\n" + DECLARATION)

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
    for member in members:
        # A backup forces a checkpoint.
        member.run("backup", "--to", str(member.home / "backup"))
    operator.run("tube", "put", "mail", "late")
    for host in (agent, *members):
        host.kill()
    return {}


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
