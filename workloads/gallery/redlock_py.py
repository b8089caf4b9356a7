"""redlock-py: a majority of independent Redis servers; cannot be renewed; unlock says nothing; no fence."""

from importlib.metadata import version

from fencepost_worker import Held, Lock, run
from redlock import Redlock


class RedlockPy(Lock):
    name = f"redlock-py {version('redlock-py')}"
    promises = {"fence": False}

    def __init__(self, setup):
        servers = [setup.address(n) for n in range(len(setup.endpoints))]
        options = {"socket_timeout": 0.1, "socket_connect_timeout": 0.1, "retry": None}
        self.redlock = Redlock([{"host": h, "port": p, **options} for h, p in servers], retry_count=1, retry_delay=0.001)

    def acquire(self, ask):
        lock = self.redlock.lock(ask.key, round(ask.ttl * 1000))
        return Held(lock.key.decode(), ttl=ask.ttl, handle=lock) if lock else None

    def release(self, held):
        self.redlock.unlock(held.handle)


run(RedlockPy)
