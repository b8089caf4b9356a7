"""python-redis-lock with `auto_renewal`. The library has no callback or flag that reports a lost lock."""

import math
from typing import ClassVar

import redis
import redis_lock
from fencepost_worker import Acquire, Held, Lock, Setup, run


class RenewingLock(Lock):
    name = f"python-redis-lock {redis_lock.__version__}"
    promises: ClassVar = {"self_renewing": True, "fence": False}

    def __init__(self, setup: Setup) -> None:
        self.redis = redis.Redis(*setup.address())

    def acquire(self, ask: Acquire) -> Held | None:
        assert ask.ttl is not None
        # Leases and timeouts are whole seconds.
        expire, timeout = math.ceil(ask.ttl), math.ceil(ask.wait)
        lock = redis_lock.Lock(self.redis, ask.key, expire=expire, auto_renewal=True)
        if not lock.acquire(blocking=timeout > 0, timeout=timeout or None):
            return None
        return Held(lock.id, ttl=expire, handle=lock)

    def release(self, held: Held) -> bool:
        try:
            held.handle.release()
        except redis_lock.NotAcquired:
            return False
        return True


run(RenewingLock)
