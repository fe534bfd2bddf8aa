"""Runs the released program, and talks to it."""

import atexit
import json
import os
import re
import socket
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

SMALL_SEGMENTS = ["-s", "1048576"]
# Seconds: more than a hundred years.
LONG = 4_000_000_000
BIG = 1 << 20
YEAR = 365 * 24 * 3600
PATIENCE = 120


def spawn(command, **options):
    """Starts a process that does not outlive the generator."""
    process = subprocess.Popen(command, **options)
    atexit.register(process.kill)
    return process


def wait_until(what, condition):
    """Returns the first true value of `condition`."""
    deadline = time.monotonic() + PATIENCE
    while not (value := condition()):
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.05)
    return value


def environment(variables=None):
    """The environment of this process without settings for beanpole, plus `variables`."""
    own = {name: value for name, value in os.environ.items() if not name.startswith("BEANPOLE_")}
    return own | (variables or {})


class Clock:
    """A wall clock that can be set, for the processes that get its `variables`.

    It begins three years ago. Certificates are then also valid on a machine whose clock is behind,
    and the answers, which are recorded in the present, cannot depend on the data being recent.
    """

    def __init__(self, home):
        libraries = sorted(Path("/usr").glob("lib*/**/faketime/libfaketimeMT.so.1"))
        assert libraries, "libfaketime is not installed"
        self.file, self.offset = home / "clock", 0
        self.variables = {
            "LD_PRELOAD": str(libraries[0]),
            "FAKETIME_TIMESTAMP_FILE": str(self.file),
            "FAKETIME_DONT_FAKE_MONOTONIC": "1",
            "FAKETIME_NO_CACHE": "1",
            "NO_FAKE_STAT": "1",
        }
        self.advance(-3 * YEAR)

    def advance(self, seconds):
        self.offset += seconds
        # Renamed, so that no process reads a part of it.
        draft = self.file.with_suffix(".new")
        draft.write_text(f"{self.offset:+}\n")
        draft.rename(self.file)


class Host:
    """Runs commands with `home` as their state directory, and with `options` after each."""

    def __init__(self, program, home, options=(), variables=None):
        home.mkdir(exist_ok=True)
        self.program, self.home, self.options = program, home, options
        self.variables = environment({"XDG_STATE_HOME": str(home), **(variables or {})})

    def ask(self, *words):
        """The exit code of a command, and its JSON if it prints any."""
        command = [self.program, *words, "--json", *self.options]
        ended = subprocess.run(command, stdout=subprocess.PIPE, env=self.variables, check=False)
        return ended.returncode, json.loads(ended.stdout or "null")

    def run(self, *words):
        """The JSON of a command that must succeed."""
        code, answer = self.ask(*words)
        assert code == 0, f"{words}: {code}: {answer}"
        return answer

    def start(self, *words, wrapper: Sequence[str] = ()):
        """Starts a server or an agent, with `home` as its working directory. See `Server` for `wrapper`."""
        with open(self.home / "log", "w") as log:
            command = [*wrapper, self.program, *words]
            self.process = spawn(command, stdout=log, stderr=log, env=self.variables, cwd=self.home)

    def start_and_finish(self, *words: str) -> None:
        """Runs a command that must succeed, and that has no option for JSON."""
        self.start(*words)
        assert self.process.wait() == 0, (self.home / "log").read_text()

    def wait_for(self, pattern):
        """The first match in the output of what was started."""

        def found():
            log = (self.home / "log").read_text()
            assert self.process.poll() is None, log
            return re.search(pattern, log)

        return wait_until(f"{self.home}/log has {pattern}", found)

    def kill(self):
        self.process.kill()
        self.process.wait()


class Server:
    """A process on a data directory. The command `wrapper` must replace itself with the program."""

    def __init__(self, program, home, flags, variables=None, wrapper: Sequence[str] = ()):
        self.log = home / "log"
        with open(self.log, "w") as log:
            # The file `integrity` quotes the path of a damaged file, so that has to be relative.
            place = ["-l", "127.0.0.1", "-p", "0", "-b", "data"]
            command = [*wrapper, program, *place, *flags]
            self.process = spawn(command, stdout=subprocess.DEVNULL, stderr=log, env=variables, cwd=home)

    def port(self):
        """Waits until it serves."""
        while True:
            log = self.log.read_text()
            ready = re.search(r"ready, listening on 127\.0\.0\.1:(\d+)", log)
            if ready:
                return int(ready[1])
            assert self.process.poll() is None, log
            time.sleep(0.01)

    def client(self):
        return Client(self.port())

    def kill(self):
        self.process.kill()
        self.process.wait()


class Client:
    """A connection to a host and a port, to a TCP port of 127.0.0.1, or to the Unix socket at a path."""

    def __init__(self, address):
        if isinstance(address, Path):
            self.socket = socket.socket(socket.AF_UNIX)
            self.socket.connect(str(address))
        else:
            self.socket = socket.create_connection(address if isinstance(address, tuple) else ("127.0.0.1", address))
        self.socket.settimeout(PATIENCE)
        self.replies = self.socket.makefile("rb")

    def close(self):
        self.socket.shutdown(socket.SHUT_RDWR)

    def ask(self, command, body=None):
        """The first line of the reply, and the body if there is one."""
        line = command.encode() + b"\r\n"
        if body is not None:
            line = b"%s %d\r\n%s\r\n" % (command.encode(), len(body), body)
        self.socket.sendall(line)
        reply = self.replies.readline().decode().strip()
        words = reply.split()
        if words and words[0] in ("OK", "RESERVED", "FOUND"):
            return reply, self.replies.read(int(words[-1]) + 2)[:-2]
        return reply, None

    def expect(self, reply, command, body=None):
        answered = self.ask(command, body)[0]
        assert re.fullmatch(reply, answered), f"{command}: {answered}"
        return answered

    def put(self, priority, delay, ttr, body):
        answered = self.expect(r"INSERTED \d+", f"put {priority} {delay} {ttr}", body)
        return int(answered.split()[1])

    def fields(self, command, names):
        """These fields of a reply in YAML; `None` without such a job or tube."""
        text = self.ask(command)[1]
        if text is None:
            return None
        found = dict(line.split(": ", 1) for line in text.decode().splitlines() if ": " in line)
        return " ".join(f"{name}={found[name]}" for name in names.split())
