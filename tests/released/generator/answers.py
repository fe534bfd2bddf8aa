"""Records what the program answers to operators and to clients with tokens, as steps to repeat.

A step is a command with its exit code and JSON, or a connection with the first word of each reply.
"""

import json

from .operated_scenes import ZONES

# Keys whose values depend on the time, on connections or on the directory.
VARYING = {
    *("age", "time_left", "wait", "pause", "seconds_ago", "seconds_left", "next_in", "next_runs"),
    *("using", "watching", "waiting", "looked_at", "profile"),
}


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
            removal = "schedule= schedule_zone= schedule_body= schedule_ttr="
            self.run(f"tube set {name}-report {removal}", lambda answer: {"reply": answer["reply"]})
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

    def use_cluster(self):
        """Reads the membership, and redeems the operators' invitations."""

        def membership(status):
            members = [{key: it[key] for key in ("id", "address")} for it in status["members"]]
            return {"cluster": status["cluster"], "voters": status["voters"], "members": members}

        self.run("cluster status", membership)
        for kind in ("admin", "unused", "used-up", "revoked"):
            self.run(f"login {self.secrets[f'{kind} invitation']} --profile {kind}")
        self.run("token list --profile unused")


def lasting(value):
    """A JSON value without the keys that vary."""
    if isinstance(value, dict):
        return {key: lasting(it) for key, it in value.items() if key not in VARYING}
    return [lasting(it) for it in value] if isinstance(value, list) else value
