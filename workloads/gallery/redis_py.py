"""redis-py's own Lock: SET NX PX with a random token; no fence."""

import redis
from fencepost_worker import Held, Lock, run
from redis.exceptions import LockError


class RedisPy(Lock):
    name = f"redis-py {redis.__version__}"
    promises = {"fence": False}

    def __init__(self, setup):
        host, port = setup.address()
        self.redis = redis.Redis(host, port, socket_timeout=setup.timeout)

    def acquire(self, ask):
        lock = self.redis.lock(f"lock:{ask.key}", timeout=ask.ttl, thread_local=False)
        return Held(lock.local.token.decode(), ttl=ask.ttl, handle=lock) if lock.acquire(blocking=False) else None

    def renew(self, held):
        try:
            return held.handle.reacquire()
        except LockError:
            return False

    def release(self, held):
        try:
            held.handle.release()
            return True
        except LockError:
            return False


run(RedisPy)
