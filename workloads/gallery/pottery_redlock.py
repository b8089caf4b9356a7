"""pottery's Redlock: a majority of independent Redis servers, asked at the same time; no fence."""

from importlib.metadata import version

from fencepost_worker import Held, Lock, run
from pottery import Redlock
from pottery.exceptions import ExtendUnlockedLock, ReleaseUnlockedLock
from redis import Redis


class Pottery(Lock):
    name = f"pottery {version('pottery')}"
    promises = {"fence": False}

    def __init__(self, setup):
        servers = [setup.address(n) for n in range(len(setup.endpoints))]
        self.masters = {Redis(h, p, socket_timeout=0.1, socket_connect_timeout=0.1, retry=None) for h, p in servers}

    def acquire(self, ask):
        lock = Redlock(key=ask.key, masters=self.masters, auto_release_time=ask.ttl, num_extensions=1000)
        return Held(lock._uuid, ttl=ask.ttl, handle=lock) if lock.acquire(blocking=False) else None

    def renew(self, held):
        try:
            held.handle.extend()
            return True
        except ExtendUnlockedLock:
            return False

    def release(self, held):
        try:
            held.handle.release()
            return True
        except ReleaseUnlockedLock:
            return False


run(Pottery)
