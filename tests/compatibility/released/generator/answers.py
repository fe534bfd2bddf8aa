"""Records what the program answers to operators and to clients with tokens, as steps to repeat.

A step is a command with its exit code and JSON, or a connection with the first words of each reply.
"""

import json
from typing import Any

from . import declared_scenes
from .disk_scenes import COLD_JOBS, FILLERS, UNREADABLE_JOB
from .operated_scenes import ZONES
from .pattern_scenes import EFFECTS, PUTS, RELEASES
from .pool_scenes import BURST, RUN_TIMES, SHARED_JOBS, SHOPS, TIMED_JOBS, TIMED_POOLS

# Keys whose values depend on the time, on connections or on the directory.
VARYING = {
    *("age", "time_left", "wait", "pause", "seconds_ago", "seconds_left", "next_in", "next_runs"),
    *("using", "watching", "waiting", "looked_at", "profile", "idle", "last_contact_seconds"),
}
NO_SCHEDULE = "schedule= schedule_zone= schedule_body= schedule_ttr="


class Answers:
    def __init__(self, operator, connect, secrets):
        self.operator, self.connect, self.secrets = operator, connect, secrets
        self.steps = []

    def text(self):
        steps = ",\n".join(json.dumps(step) for step in self.steps)
        return f'{{"secrets": {json.dumps(self.secrets)},\n"steps": [\n{steps}\n]}}\n'

    def run(self, line, select=lambda answer: answer):
        code, answer = self.operator.ask(*line.split(" "))
        self.steps.append({"run": line, "code": code, "answer": lasting(select(answer))})

    def converse(self, *commands):
        client = self.connect()
        replies = [[command, client.ask(command)[0].split()[0]] for command in commands]
        self.steps.append({"converse": replies})
        client.close()

    def take(self, tube: str, jobs_max: int, held: int = 0) -> list[int]:
        """Reserves and deletes jobs, and records their ids, until a reserve gets none.

        The first `held` jobs stay reserved until the end, and their ids are returned.
        """
        client, exchanges, holding = self.connect(), [], []

        def say(command: str) -> list[str]:
            words = client.ask(command)[0].split()[:2]
            exchanges.append([command, " ".join(words)])
            return words

        say(f"watch {tube}")
        for at in range(jobs_max):
            if (reply := say("reserve-with-timeout 0")) == ["TIMED_OUT"]:
                break
            if at < held:
                holding.append(reply[1])
            else:
                say(f"delete {reply[1]}")
        for job in holding:
            say(f"delete {job}")
        self.steps.append({"converse": exchanges})
        client.close()
        return [int(job) for job in holding]

    def use_pools(self) -> None:
        """Reads the rules of `pool_scenes`, and sees each at work."""
        self.run("tube list")
        self.run("tube show", lambda answer: {"rules": answer["rules"]})
        for name in ZONES:
            self.take(f"{name}-orders", sum(SHOPS.values()))
            self.take(f"{name}-sms", BURST + 1)
            self.take(f"{name}-push", 1)
            for key in ("stored", "new"):
                self.converse(f"use {name}-reindex.{key}", "put 0 0 60 5\r\nagain")
            # Otherwise the order in which all jobs are taken out would depend on the time.
            for tube in ("sms", "push"):
                self.run(f"tube set {name}-{tube} rate= burst=", lambda it: {"reply": it["reply"]})
        self.run("tube jobs * --sort id")

    def look_at_jobs(self) -> None:
        self.run("tube list")
        self.run("tube show", lambda answer: {"rules": answer["rules"]})
        self.run("tube jobs * --sort id")

    def count_failed_jobs(self) -> None:
        for line in ("tube list", "tube failed --summary"):
            self.run(line)

    def use_shared_pools(self) -> None:
        """Empties each tube by its own name, because the restart has charged the pools with times that vary."""
        self.look_at_jobs()
        for tube in [f"{name}-orders.{shop}" for name in ZONES for shop in SHOPS]:
            self.take(tube, SHARED_JOBS)

    def use_timed_pools(self) -> None:
        """Reserves all jobs of a pool before it deletes one.

        A reserved job costs a fixed deposit, so the order follows from the stored accounts alone.
        """
        self.look_at_jobs()
        tubes = {job["id"]: job["tube"] for job in self.steps[-1]["answer"]["jobs"]}
        jobs = len(RUN_TIMES) * TIMED_JOBS
        for pool in TIMED_POOLS:
            turns = [tubes[job].removeprefix(f"{pool}.") for job in self.take(pool, jobs, held=jobs)]
            assert len(turns) == jobs and turns[: turns.index("slow")].count("quick") == 2, turns

    def use_inherited_rules(self) -> None:
        """Sees which rules apply to the tubes of `pattern_scenes`."""
        self.run("tube show", lambda answer: {"rules": answer["rules"]})
        self.run("tube failed --summary")
        for name in ZONES:
            self.use_effects([it.format(name) for it in (*EFFECTS, "{}-keys.new")])
            self.run(f"tube show {name}-report", lambda answer: {"rules": answer["rules"]})
            for tube in [it.format(name) for it in RELEASES]:
                for job in self.operator.run("tube", "jobs", tube, "--state", "ready")["jobs"]:
                    self.converse(f"reserve-job {job['id']}", f"release {job['id']} 9 0")
        self.run("tube failed --summary")
        # Otherwise jobs would expire or be scheduled while all are taken out.
        for name in ZONES:
            for change in (f"{name}-old.* expire=", f"{name}-report {NO_SCHEDULE}"):
                self.run(f"tube set {change}", lambda answer: {"reply": answer["reply"]})

    def use_effects(self, tubes: list[str]) -> None:
        """Reads the rules of each tube, and sees its `max_reserved`, `max_jobs` and `coalesce` at work."""
        for tube in tubes:
            self.run(f"tube show {tube}", lambda answer: {"rules": answer["rules"]})
            self.converse(f"use {tube}", *["put 9 0 600 3\r\nnew"] * PUTS)
            self.take(tube, 3, held=3)

    def use_actions(self) -> None:
        """Reads the burial records of `action_scenes`, and puts into tubes that its pauses have not seen yet."""
        self.look_at_jobs()
        self.run("tube failed")
        for name in ZONES:
            for tube, jobs in (("newest", 0), ("exempt", 1)):
                self.converse(f"use {name}-paused.{tube}", "put 9 0 600 3\r\nnew")
                assert len(self.take(f"{name}-paused.{tube}", 1, held=1)) == jobs
            self.run(f"tube resume {name}-paused.*", lambda answer: {"reply": answer["reply"]})
        self.run("tube jobs * --sort id")

    def use_unreadable(self) -> None:
        """Fails to read the job that `disk_scenes` has damaged, and deletes it."""
        self.look_at_jobs()
        self.converse(f"peek {UNREADABLE_JOB}", f"peek {UNREADABLE_JOB + 1}")
        assert [reply for _, reply in self.steps[-1]["converse"]] == ["INTERNAL_ERROR", "FOUND"]
        self.run(f"tube clear --id {UNREADABLE_JOB} --yes")

    def release_silent_jobs(self) -> None:
        """Finds the jobs of the silent agents of `agent_scenes` still reserved, and releases them."""
        self.look_at_jobs()
        held = [str(job["id"]) for job in self.steps[-1]["answer"]["jobs"] if job["state"] == "reserved"]
        self.run(f"tube release --id {','.join(held)} --yes")
        self.run("tube jobs * --sort id")

    def look_at_shared_agents(self) -> None:
        self.look_at_members()
        self.run("token list")
        self.look_at_jobs()

    def use_repaired(self) -> None:
        """Takes the jobs of the file that `disk_scenes` has damaged."""
        self.look_at_members()
        self.look_at_jobs()
        self.take("cold", FILLERS + COLD_JOBS)

    def resume_transfers(self) -> None:
        """Publishes the staged jobs of `transfer_scenes`, which nobody sees before that."""
        self.run("cluster status", lambda status: {"transfers": status["transfers"]})
        self.run("tube jobs * --sort id")
        for transfer in self.operator.run("cluster", "status")["transfers"]:
            self.run(f"move --resume {transfer['name']}")

        # A job is published with the rest of its delay, which depends on the day.
        def without_delays(page: dict[str, Any]) -> dict[str, Any]:
            return {"jobs": [{key: it[key] for key in it if key != "delay"} for it in page["jobs"]]}

        self.run("tube jobs * --sort id", without_delays)

    def look_at_finished_jobs(self) -> None:
        """Reads the records of `history_scenes`."""
        for line in ("tube finished", "tube finished --class SendMail"):
            self.run(line, lambda page: {"jobs": page["jobs"]})

    def use_everything(self) -> None:
        self.look()
        self.use()

    def look(self):
        """Reads everything, and changes nothing."""
        for line in ("token list", "tube list", "tube jobs * --sort id", "tube failed --summary"):
            self.run(line)
        self.run("tube failed")
        for name in ZONES:
            self.run(f"tube show {name}-report")
        self.run("tube show", lambda answer: {"rules": answer["rules"]})

    def use(self):
        """Uses the tokens, the pauses and the failure records."""
        for name in ZONES:
            self.use_tokens(name)
            # Otherwise it would run again when its job is taken out.
            self.run(f"tube set {name}-report {NO_SCHEDULE}", lambda answer: {"reply": answer["reply"]})
            poll = (f"watch {name}-paused", "ignore default", "reserve-with-timeout 0")
            self.converse(f"pause-tube {name}-paused 0", *poll)
            self.run(f"tube resume {name}-paused")
        for line in ("tube retry * --yes", "tube failed --summary", "tube jobs * --sort id"):
            self.run(line)

    def use_tokens(self, name):
        def auth(role):
            return f"auth {name}-{role} {self.secrets[f'{name}-{role}']}"

        other = next(other for other in ZONES if other != name)
        attempts = (
            *(f"watch {name}-video", f"watch {other}-video", f"stats-tube {other}-mail"),
            *(f"use {name}-video", "kick 0", f"use {name}-mail", "kick 0", "peek-buried"),
            "put 0 0 60 5\r\ntoken",
        )
        for role in ("shop", "worker", "monitor"):
            self.converse(auth(role), *attempts)
        self.converse(auth("revoked"))

    def use_declared(self) -> None:
        """Reads the cluster of `declared_scenes`, and tries to change a declared rule."""
        self.look_at_members()
        for line in ("token list", "tube list", "tube jobs * --sort id"):
            self.run(line)
        self.run("tube show", lambda answer: {"rules": answer["rules"]})
        self.run("tube set mail max_failures=9", lambda answer: {"reply": answer["reply"]})

    def use_declared_rules(self) -> None:
        self.use_declared()
        self.use_effects(list(declared_scenes.EFFECTS))
        self.run("tube jobs * --sort id")

    def use_created(self) -> None:
        """Also reads the membership, and redeems the operators' invitations."""
        self.use_everything()
        self.look_at_members()
        for kind in ("admin", "unused", "used-up", "revoked", "read-only"):
            self.run(f"login {self.secrets[f'{kind} invitation']} --profile {kind}")
        self.run("token list --profile unused")
        self.run("tube list --profile read-only")
        self.run("tube pause app --profile read-only", lambda answer: {"reply": answer["reply"]})

    def look_at_members(self) -> None:
        def membership(status):
            members = [{key: it[key] for key in ("id", "address")} for it in status["members"]]
            return {"cluster": status["cluster"], "voters": status["voters"], "members": members}

        self.run("cluster status", membership)


def lasting(value):
    """A JSON value without the keys that vary."""
    if isinstance(value, dict):
        return {key: lasting(it) for key, it in value.items() if key not in VARYING}
    return [lasting(it) for it in value] if isinstance(value, list) else value
