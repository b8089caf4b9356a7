"""The Lock of walrus, on Redis. It cannot be renewed, and a blocking acquire has no timeout."""

from importlib.metadata import version
from uuid import uuid4

import walrus
from fencepost_worker import Acquire, Held, Lock, Setup, run


class WalrusLock(Lock):
    name = f"walrus {version('walrus')}"
    promises = {"fence": False}  # noqa: RUF012

    def __init__(self, setup: Setup) -> None:
        self.database = walrus.Database(*setup.address())

    def acquire(self, ask: Acquire) -> Held | None:
        assert ask.ttl is not None, "locks on Redis have a lease"
        owner = uuid4().hex
        lock = self.database.lock(ask.key, ttl=round(ask.ttl * 1000), lock_id=owner)
        return Held(owner, ttl=ask.ttl, handle=lock) if lock.acquire(block=ask.wait > 0) else None

    def release(self, held: Held) -> bool:
        return bool(held.handle.release())


run(WalrusLock)
