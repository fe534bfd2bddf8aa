"""A producer or a worker with greenstalk: see application.rs."""

import itertools
import os
import random
import socket
import sys
import threading
import time

import greenstalk

ADDRESSES = [(host, int(port)) for host, port in (it.split(":") for it in sys.argv[2:])]


def say(word, number):
    os.write(1, f"{word} {number}\n".encode())


def connect(address):
    connection = socket.create_connection(address, timeout=1)
    connection.settimeout(5)
    return greenstalk.Client(connection, use="green", watch="green")


def request(number):
    say("begin", number)
    for address in random.sample(ADDRESSES, len(ADDRESSES)):
        try:
            with connect(address) as queue:
                queue.put(str(number), ttr=5)
            return say("put", number)
        except (OSError, AssertionError, greenstalk.Error):
            pass
    say("failed", number)


def put():
    for number in itertools.count():
        threading.Thread(target=request, args=[number]).start()
        time.sleep(0.1)


def work():
    for address in itertools.cycle(ADDRESSES):
        try:
            with connect(address) as queue:
                while True:
                    try:
                        job = queue.reserve(timeout=2)
                    except greenstalk.TimedOutError:
                        continue
                    say("got", job.body)
                    queue.delete(job)
        except (OSError, AssertionError, greenstalk.Error):
            time.sleep(0.1)


{"put": put, "work": work}[sys.argv[1]]()
