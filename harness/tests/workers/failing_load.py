"""A client of the small Raft service that behaves as it does on an overloaded machine.

Once a server case fills the log, requests for the renewed locks time out, and those for the released locks are slow.
The argument is a file through which the workers tell each other that this has begun.
"""

import random
import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "workloads/track_record/raft_service"))

from fencepost_worker import run
from lock_client import Client

MARKER = Path(sys.argv[1])


def hinder(key):
    if key.endswith("-fill"):
        MARKER.touch()
    if key.endswith("-released") and MARKER.exists():
        time.sleep(0.1)
    if key.endswith("-renewed") and MARKER.exists():
        time.sleep(random.random() / 2)
        raise TimeoutError("timed out")


class FailingLoad(Client):
    def acquire(self, ask):
        hinder(ask.key)
        return super().acquire(ask)

    def renew(self, held):
        hinder(held.key)
        return super().renew(held)


run(FailingLoad)
