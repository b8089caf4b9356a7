"""The Redlock of pottery 0.32 and 0.33, on independent Redis servers. These releases take milliseconds."""

import sys
from importlib.metadata import version
from uuid import uuid4

import pottery
import redis
from fencepost_worker import Acquire, Held, Lock, Setup, run


class PotteryLock(Lock):
    name = f"pottery {version('pottery')}"
    promises = {"fence": False}  # noqa: RUF012

    def __init__(self, setup: Setup) -> None:
        servers = map(setup.address, range(len(setup.endpoints)))
        self.masters = {redis.Redis(host, port, socket_timeout=setup.timeout) for host, port in servers}

    def acquire(self, ask: Acquire) -> Held | None:
        assert ask.ttl is not None, "locks on Redis have a lease"
        lease = round(ask.ttl * 1000)
        lock = pottery.Redlock(key=ask.key, masters=self.masters, auto_release_time=lease, num_extensions=sys.maxsize)
        return Held(uuid4().hex, ttl=ask.ttl, handle=lock) if lock.acquire(blocking=False) else None

    def renew(self, held: Held) -> bool:
        return bool(held.handle.extend())

    def release(self, held: Held) -> bool | None:
        try:
            held.handle.release()
        except RuntimeError:  # No majority confirmed the release, which does not prove that the lock was lost.
            return None
        return True


run(PotteryLock)
