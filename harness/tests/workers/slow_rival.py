"""A client of the small Raft service whose tries of the renewed locks arrive late.

The second try of such a lock is a rival's. It creates the file that the argument names, and is then delayed.
After that, the long leases are released slowly, so that the case is still closing when the rival arrives.
"""

import sys
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "workloads/track_record/raft_service"))

from fencepost_worker import run
from lock_client import Client

WAITING = Path(sys.argv[1])


class SlowRival(Client):
    def acquire(self, ask):
        if ask.key.endswith("-renewed"):
            tried = WAITING.with_name(ask.key)
            if tried.exists():
                WAITING.touch()
                time.sleep(0.7)
            tried.touch()
        return super().acquire(ask)

    def release(self, held):
        if held.key.endswith("-held") and WAITING.exists():
            time.sleep(1.5)
        return super().release(held)


run(SlowRival)
