"""The lock of redis-py 2.9 to 3.0. It is not renewed, because 2.9 has no method for that.

By default the lock comes from `Redis.lock()`. With the argument `direct`, the adapter constructs `redis.lock.Lock`.
The two differ in 2.10, where `Redis.lock()` returns a `LuaLock` if the server runs scripts.
"""

import sys
from importlib.metadata import version
from uuid import uuid4

import redis
from fencepost_worker import Acquire, Held, Lock, Setup, run

DIRECT = sys.argv[1:] == ["direct"]


class RedisPyLock(Lock):
    name = f"redis-py {version('redis')}"
    promises = {"fence": False}  # noqa: RUF012

    def __init__(self, setup: Setup) -> None:
        self.redis = redis.StrictRedis(*setup.address(), socket_timeout=setup.timeout)

    def acquire(self, ask: Acquire) -> Held | None:
        if DIRECT:
            lock = redis.lock.Lock(self.redis, ask.key, timeout=ask.ttl)
        else:
            lock = self.redis.lock(ask.key, timeout=ask.ttl)
        return Held(uuid4().hex, ttl=ask.ttl, handle=lock) if lock.acquire(blocking=False) else None

    def release(self, held: Held) -> bool | None:
        try:
            held.handle.release()
        except ValueError:  # From 2.10 on, this is a LockError.
            return False
        return None  # 2.9 also returns normally if the lock was lost.


run(RedisPyLock)
