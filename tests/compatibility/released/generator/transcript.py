"""Records the replies of a server as a transcript (see ../../conformance/transcripts/README.md)."""

JOB_FIELDS = "tube state pri delay ttr reserves timeouts releases buries kicks"
TUBE_FIELDS = (
    "current-jobs-urgent current-jobs-ready current-jobs-reserved current-jobs-delayed "
    "current-jobs-buried total-jobs cmd-delete cmd-pause-tube pause"
)
# What is kept of the whole, and not counted for each process.
FIELDS = (
    "current-jobs-urgent current-jobs-ready current-jobs-reserved current-jobs-delayed "
    "current-jobs-buried job-timeouts total-jobs current-tubes"
)


def what_is_there(client):
    """The section that reads all jobs and tubes."""
    lines = ["== what is there", "1?? stats: " + client.fields("stats", FIELDS)]
    for tube in list_tubes(client):
        lines.append(f"1? stats-tube {tube}: " + client.fields(f"stats-tube {tube}", TUBE_FIELDS))
    total = int(client.fields("stats", "total-jobs").split("=")[1])
    for job in range(1, total + 1):
        fields = client.fields(f"stats-job {job}", JOB_FIELDS)
        if fields is not None:
            lines.append(f"1? stats-job {job}: {fields}")
    return "\n".join(lines) + "\n"


def what_is_given_out(client):
    """The section that takes out all jobs."""
    lines, tubes = ["== what is given out, in which order"], list_tubes(client)

    def say(command, body=None):
        reply, given = client.ask(command, body)
        lines.append(f"1> {command}" + ("" if body is None else f" {len(body)}"))
        lines.extend([] if body is None else [f"1> {written(body)}"])
        lines.append(f"1< {reply}")
        lines.extend([] if given is None else [f"1< {written(given)}".rstrip()])
        return reply

    def take_all():
        while True:
            reply = say("reserve-with-timeout 0")
            if reply == "TIMED_OUT":
                return
            say(f"delete {reply.split()[1]}")

    for tube in tubes:
        say(f"watch {tube}")
        say(f"pause-tube {tube} 0")
    take_all()
    for tube in tubes:
        say(f"use {tube}")
        while say("kick 1") != "KICKED 0":
            take_all()
    say("put 0 0 60", b"the next id")
    return "\n".join(lines) + "\n"


def list_tubes(client):
    return [line[2:] for line in client.ask("list-tubes")[1].decode().splitlines()[1:]]


def written(body):
    """A body as transcripts write it."""
    text, zeros = body.rstrip(b"\0").decode(), len(body) - len(body.rstrip(b"\0"))
    assert not set(text) & set("\\{}<>\r\n"), text
    if text.endswith(" "):
        # White space at the end of a line gets lost.
        text = text[:-1] + "\\x20"
    return text + (f"{{\\x00*{zeros}}}" if zeros else "")
