# Runs jobs.py of docs/use/plain.md. A producer prints the jobs that it has put, and a worker those that it has received.

import os
import sys
import time

sys.path.insert(0, ".")
import jobs


def handle(body):
    print(body, flush=True)
    if body == "bad":
        raise ValueError(body)


if sys.argv[1] == "work":
    jobs.work(handle)
body, number = "bad", 0
while not os.path.exists("stop"):
    jobs.put(body)
    print(body, flush=True)
    number += 1
    body = f"job-{number}"
    time.sleep(0.05)
