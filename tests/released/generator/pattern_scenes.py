"""A scene with patterns that hide each other's rules: a tube takes all its rules from one pattern.

As in `operated_scenes`, the `early` changes end up in a checkpoint, and the `late` ones only in the
log.
"""

from pathlib import Path

from .harness import Client, Clock, Host, Server, wait_until
from .operated_scenes import FOREVER, Secrets, single_flags, single_operator

# Each tube gets this many puts, which is more than any `max_jobs` allows.
PUTS = 5
# For each tube, the puts that it accepts and the state of a job after its first failure.
EFFECTS = {
    # `*` applies.
    "{}": (2, "buried"),
    # `NAME-*` hides `*`.
    "{}-news": (3, "delayed"),
    # The exact name hides both, although it has none of their rules.
    "{}-mail": (PUTS, "ready"),
    # It has inherited from `NAME-*`, which has changed since.
    "{}-video": (4, "delayed"),
    # Its own pattern is removed, so `NAME-*` applies again.
    "{}-uncovered": (3, "delayed"),
    # Of two wildcards, the one with more other characters applies.
    "{}-news.europe": (PUTS, "ready"),
}


def hidden(program: str, home: Path) -> Secrets:
    """A single server whose jobs would be others if the rules of several patterns were combined."""
    operator = single_operator(program, home, Clock(home).variables)
    server = Server(program, home / "1", single_flags(home), operator.variables)
    server.port()
    operator.run("tube", "set", "*", "max_failures=1", "max_jobs=2")
    for name in ("early", "late"):
        operator.run("tube", "set", f"{name}-*", f"backoff={FOREVER}", "max_jobs=4")
        operator.run("tube", "set", f"{name}-mail", "max_reserved=1")
        operator.run("tube", "set", f"{name}-video", "max_reserved=1", "--inherit")
        operator.run("tube", "set", f"{name}-*", "max_jobs=3")
        operator.run("tube", "set", f"{name}-uncovered", "max_jobs=1")
        operator.run("tube", "set", f"{name}-uncovered", "max_jobs=")
        operator.run("tube", "set", f"{name}-news.*", "max_reserved=2")
        for tube, (jobs, state) in EFFECTS.items():
            expect_effects(operator, server.client(), tube.format(name), jobs, state)
        if name == "early":
            # A backup forces a checkpoint.
            operator.run("backup", "--to", str(home / "backup"))
    server.kill()
    return {}


def expect_effects(operator: Host, client: Client, tube: str, jobs: int, state: str) -> None:
    client.expect(f"USING {tube}", f"use {tube}")
    job, *_ = [client.put(9, 0, 600, f"{tube} {at}".encode()) for at in range(jobs)]
    for _ in range(jobs, PUTS):
        client.expect("OUT_OF_MEMORY", "put 9 0 600", b"beyond max_jobs")
    client.expect("RESERVED .*", f"reserve-job {job}")
    client.close()
    wait_until(f"job {job} is {state}", lambda: operator.run("tube", "job", str(job))["job"]["state"] == state)
