"""sherlock's RedisLock: SETNX and EXPIRE in one script; whole seconds; no fence. `none` as argument: without an expiry."""

import sys
from importlib.metadata import version

import redis
import sherlock
from fencepost_worker import Held, Lock, run

FOREVER = sys.argv[1:] == ["none"]


class Sherlock(Lock):
    name = f"sherlock {version('sherlock')}" + (", expire=None" if FOREVER else "")
    promises = {"fence": False}

    def __init__(self, setup):
        host, port = setup.address()
        self.redis = redis.Redis(host, port, socket_timeout=setup.timeout)

    def acquire(self, ask):
        ttl = None if FOREVER else int(ask.ttl)
        lock = sherlock.RedisLock(ask.key, client=self.redis, expire=ttl)
        return Held(lock._owner, ttl=ttl, handle=lock) if lock.acquire(blocking=False) else None

    def renew(self, held):
        return held.handle.renew()

    def release(self, held):
        try:
            held.handle.release()
            return True
        except sherlock.LockException:
            return False


run(Sherlock)
