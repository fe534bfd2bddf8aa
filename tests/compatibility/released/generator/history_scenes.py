"""A scene with the file `history`, which has the records of finished jobs and the graphs."""

import json
import shutil
from pathlib import Path
from typing import Any

from .harness import Client, Clock, Host, Server, environment, wait_until
from .operated_scenes import Secrets, single_flags, single_operator

LARAVEL_JOB = rb'{"uuid":"1","displayName":"App\\Jobs\\SendMail","data":{}}'
SPANS = ("hour", "day", "week")
# Seconds. Together they are within the hour, and the last exceeds one point of the week.
PAUSES, LAST_PAUSE = (300, 600), 1800


def history(program: str, home: Path) -> Secrets:
    """A single server that was shut down cleanly."""
    clock = Clock(home)
    operator = single_operator(program, home, clock.variables)
    server = start(program, home / "1", operator.variables)
    for pause in PAUSES:
        finish_jobs(operator, server.client())
        clock.advance(pause)
        now = series(home / "1", "hour")["now_ms"]
        wait_until("there is a new point", lambda: any(it["at_ms"] >= now for it in series(home / "1", "hour")["points"]))
    operator.run("tube", "put", "mail", "is not finished")
    server.process.terminate()
    assert server.process.wait() == 0
    record_graphs(program, home, clock)
    return {}


def start(program: str, member: Path, variables: dict[str, str]) -> Server:
    """Only a server with an HTTP port keeps graphs."""
    server = Server(program, member, single_flags(member.parent) + ["--metrics", "127.0.0.1:0"], variables)
    server.port()
    return server


def finish_jobs(operator: Host, client: Client) -> None:
    """A job ends in each way."""
    client.expect("USING mail", "use mail")
    client.expect("WATCHING 2", "watch mail")
    job = client.put(0, 0, 60, LARAVEL_JOB)
    client.expect("RESERVED .*", "reserve")
    client.expect("RELEASED", f"release {job} 0 0")
    client.expect("RESERVED .*", "reserve")
    client.expect("DELETED", f"delete {job}")
    client.expect("DELETED", f"delete {client.put(0, 3600, 60, b'is cancelled')}")
    operator.run("tube", "put", "news", "is cleared")
    operator.run("tube", "clear", "news", "--yes")
    client.close()


def record_graphs(program: str, home: Path, clock: Clock) -> None:
    """Graphs reach back for only a week, so the release reads a copy of them a little later."""
    copy = home / "copy"
    shutil.copytree(home / "1" / "data", copy / "data", ignore=shutil.ignore_patterns("*.sock"))
    clock.advance(LAST_PAUSE)
    server = start(program, copy, environment(clock.variables))
    graphs = {span: series(copy, span) for span in SPANS}
    cluster = request(copy, {"do": "status"})["cluster"]
    server.kill()
    for graph in graphs.values():
        # What the second process has added is not in the file.
        started = graph["now_ms"] - LAST_PAUSE * 1000 // 2
        for key in ("points", "marks"):
            graph[key] = [it for it in graph[key] if it["at_ms"] < started]
            assert graph[key], graphs
    (home / "graphs.json").write_text(json.dumps({"cluster": cluster, "graphs": graphs}))


def series(member: Path, span: str) -> dict[str, Any]:
    return request(member, {"do": "series", "span": span})


def request(member: Path, message: dict[str, str]) -> dict[str, Any]:
    admin = Client(member / "data" / "admin.sock")
    admin.socket.sendall(json.dumps(message).encode() + b"\n")
    return json.loads(admin.replies.readline())
