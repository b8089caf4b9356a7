"""The RedLock of the `redlock` package, on independent Redis servers. It cannot be renewed."""

from importlib.metadata import version

import redlock
from fencepost_worker import Acquire, Held, Lock, Setup, run


class RedLock(Lock):
    name = f"redlock {version('redlock')}"
    promises = {"fence": False}  # noqa: RUF012

    def __init__(self, setup: Setup) -> None:
        servers = map(setup.address, range(len(setup.endpoints)))
        self.factory = redlock.RedLockFactory([{"host": host, "port": port} for host, port in servers])

    def acquire(self, ask: Acquire) -> Held | None:
        assert ask.ttl is not None, "locks on Redis have a lease"
        # The kit does the retrying.
        lock = self.factory.create_lock(ask.key, ttl=round(ask.ttl * 1000), retry_times=1, retry_delay=0)
        return Held(lock.lock_key, ttl=ask.ttl, handle=lock) if lock.acquire() else None

    def release(self, held: Held) -> None:
        held.handle.release()


run(RedLock)
