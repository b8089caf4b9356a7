"""A correct client of the small Raft service that renews its locks by itself, as many libraries do."""

import contextlib
import sys
import threading
import time
from pathlib import Path
from typing import ClassVar

sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "workloads/track_record/raft_service"))

from fencepost_worker import Lock, run
from lock_client import Client


class BackgroundRenewal(Client):
    promises: ClassVar = {"self_renewing": True}
    renew = Lock.renew

    def acquire(self, ask):
        if held := super().acquire(ask):
            threading.Thread(target=self.keep, args=(held,), daemon=True).start()
        return held

    def keep(self, held):
        while True:
            time.sleep(held.ttl / 4)
            with contextlib.suppress(OSError):
                if not super().renew(held):
                    return


run(BackgroundRenewal)
