"""The Lock of python-redis-lock 3.3 and 3.4, with `auto_renewal`. The library does not report a lost lock."""

from collections.abc import Mapping
from importlib.metadata import version
from math import ceil
from time import monotonic
from typing import ClassVar

import redis
import redis_lock
from fencepost_worker import Acquire, Held, Lock, Setup, run


class PythonRedisLock(Lock):
    name = f"python-redis-lock {version('python-redis-lock')}"
    promises: ClassVar[Mapping[str, bool]] = {"self_renewing": True, "fence": False}

    def __init__(self, setup: Setup) -> None:
        self.redis = redis.StrictRedis(*setup.address())

    def acquire(self, ask: Acquire) -> Held | None:
        assert ask.ttl is not None, "locks on Redis have a lease"
        lease, deadline = ceil(ask.ttl), monotonic() + ask.wait
        lock = redis_lock.Lock(self.redis, ask.key, expire=lease, auto_renewal=True)
        acquired = ask.wait == 0 and lock.acquire(blocking=False)
        # These releases take whole seconds, and refuse a timeout that is longer than the lease.
        while not acquired and (remaining := deadline - monotonic()) > 0:
            acquired = lock.acquire(timeout=min(ceil(remaining), lease))
        return Held(lock.id, ttl=lease, handle=lock) if acquired else None

    def release(self, held: Held) -> bool:
        try:
            held.handle.release()
        except redis_lock.NotAcquired:
            return False
        return True


run(PythonRedisLock)
