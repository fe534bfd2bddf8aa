"""A scene with patterns that inherit rules from broader ones.

As in `operated_scenes`, the `early` changes end up in a checkpoint, and the `late` ones only in the
log.
"""

from pathlib import Path

from . import formats
from .harness import Client, Clock, Host, Server, wait_until
from .operated_scenes import FOREVER, Secrets, run_schedule, single_flags, single_operator

# Each tube gets this many puts, which is more than any `max_jobs` allows.
PUTS = 4
# The rules of each pattern, in the order in which they are set. `*` has `max_failures=1` and `max_jobs=2`.
RULES = [
    ("{}-*", f"backoff={FOREVER} max_failures=off max_jobs=3"),
    ("{}-mail", "max_reserved=1"),
    ("{}-free", "backoff=off max_jobs=off max_reserved=2 overrun=off"),
    ("{}-uncovered", "max_jobs=1"),
    ("{}-uncovered", "max_jobs="),
    ("{}-news.*", "max_failures=1"),
    ("{}-keys.*", "coalesce=true"),
    ("{}-keys.own", "max_jobs=2"),
    ("{}-keys.eu.*", "max_reserved=2"),
    ("{}-keys.off", "coalesce=off"),
    ("{}-old.*", "expire=1s"),
    ("{}-old.own", "max_jobs=2"),
    ("{}-old.eu.*", "max_reserved=2"),
    ("{}-old.off", "expire=off"),
    ("{}-rep*", "coalesce=true expire=1s"),
    ("{}-tries.*", "dead_letter={}-failed max_deliveries=2"),
    ("{}-tries.buried", "dead_letter=off"),
    ("{}-tries.free", "max_deliveries=off"),
]
# For each tube, the jobs that its puts make, and the state of a job after its first failure.
EFFECTS = {
    # Only `*` applies.
    "{}": (2, "buried"),
    # It inherits the rules of `NAME-*`, which exempts it from `max_failures`.
    "{}-mail": (3, "delayed"),
    # It is exempt from all rules that it would inherit, and from the `overrun` that `max_reserved` implies.
    "{}-free": (PUTS, "ready"),
    # Its own pattern is removed.
    "{}-uncovered": (3, "delayed"),
    # A narrower wildcard sets the rule again that a broader one has turned off.
    "{}-news.europe": (3, "buried"),
    # No rule applies to the trash.
    "trash.{}": (PUTS, "ready"),
    # `coalesce` applies only where its pattern is the most specific one.
    "{}-keys.merged": (1, "delayed"),
    "{}-keys.own": (2, "delayed"),
    "{}-keys.eu.paris": (3, "delayed"),
    "{}-keys.off": (3, "delayed"),
    # So does `expire`, which would bury the ready jobs of these tubes.
    "{}-old.own": (2, "delayed"),
    "{}-old.eu.paris": (3, "delayed"),
    "{}-old.off": (3, "delayed"),
}
# For each tube, how often its job is released, and the job's tube and state after that.
RELEASES = {
    "{}-tries.moved": (2, "{}-failed", "ready"),
    "{}-tries.buried": (2, "{}-tries.buried", "buried"),
    "{}-tries.once": (1, "{}-tries.once", "ready"),
    "{}-tries.free": (3, "{}-tries.free", "ready"),
}


def inherited(program: str, home: Path) -> Secrets:
    """A single server whose jobs would be others if its tubes inherited more rules, or fewer."""
    clock, data = Clock(home), home / "1" / "data"
    operator = single_operator(program, home, clock.variables)
    server = Server(program, home / "1", single_flags(home), operator.variables)
    server.port()
    operator.run("tube", "set", "*", "max_failures=1", "max_jobs=2")
    for name in ("early", "late"):
        for pattern, rules in RULES:
            operator.run("tube", "set", pattern.format(name), *rules.format(name).split())
        for tube, (jobs, state) in EFFECTS.items():
            expect_effects(operator, server.client(), tube.format(name), jobs, state)
        for tube, (releases, target, state) in RELEASES.items():
            job = release(server.client(), tube.format(name), releases)
            wait_for_job(operator, job, target.format(name), state)
        # The pattern of the schedule hides the `coalesce` and the `expire` of `NAME-rep*`.
        run_schedule(operator, clock, name)
        expect_expiry(operator, name)
        if name == "early":
            # A backup forces a checkpoint.
            operator.run("backup", "--to", str(home / "backup"))
    server.kill()
    assert formats.checkpoint_has_failure(data, "early-tries.moved", formats.TOO_MANY_DELIVERIES)
    patterns = b"".join(formats.checkpoint_records(data, formats.RULES))
    assert b"early-free" in patterns and b"late-" not in patterns and formats.log_has(data, b"late-free")
    return {}


def expect_effects(operator: Host, client: Client, tube: str, jobs: int, state: str) -> None:
    client.expect(f"USING {tube}", f"use {tube}")
    replies = [client.expect("INSERTED .*|OUT_OF_MEMORY", "put 9 0 600", b"job %d" % at) for at in range(PUTS)]
    assert len(set(replies) - {"OUT_OF_MEMORY"}) == jobs, (tube, replies)
    job = int(replies[0].split()[1])
    client.expect("RESERVED .*", f"reserve-job {job}")
    client.close()
    wait_for_job(operator, job, tube, state)


def release(client: Client, tube: str, times: int) -> int:
    """Puts a job, and gives it back so many times."""
    client.expect(f"USING {tube}", f"use {tube}")
    job = client.put(9, 0, 600, tube.encode())
    for _ in range(times):
        client.expect("RESERVED .*", f"reserve-job {job}")
        client.expect("RELEASED|BURIED", f"release {job} 9 0")
    client.close()
    return job


def expect_expiry(operator: Host, name: str) -> None:
    """A job expires, and the older ones of the tubes with more specific patterns are still ready then."""
    gone = f"{name}-old.gone"
    wait_for_job(operator, operator.run("tube", "put", gone, "expires")["id"], gone, "buried")
    for pattern in (f"{name}-old.*", f"{name}-report"):
        tubes = [it for it in operator.run("tube", "list", pattern)["tubes"] if it["name"] != gone]
        assert tubes and all(it["ready"] and not it["buried"] for it in tubes), tubes


def wait_for_job(operator: Host, job: int, tube: str, state: str) -> None:
    def is_so() -> bool:
        found = operator.run("tube", "job", str(job))["job"]
        return (found["tube"], found["state"]) == (tube, state)

    wait_until(f"job {job} is {state} in {tube}", is_so)
