"""etcd3gw's Lock: a key under a lease of its own, over etcd's JSON gateway; no fence."""

from importlib.metadata import version

from etcd3gw import client
from fencepost_worker import Held, Lock, run


class Etcd3gw(Lock):
    name = f"etcd3gw {version('etcd3gw')}"
    promises = {"fence": False}

    def __init__(self, setup):
        host, port = setup.address(setup.worker % len(setup.endpoints))
        self.etcd = client(host=host, port=port, timeout=setup.timeout, api_path="/v3/")

    def acquire(self, ask):
        lock = self.etcd.lock(ask.key, ttl=round(ask.ttl))
        if lock.acquire():
            return Held(lock.uuid, ttl=round(ask.ttl), handle=lock)
        lock.lease.revoke()
        return None

    def renew(self, held):
        return held.handle.refresh() > 0

    def release(self, held):
        return held.handle.release()


run(Etcd3gw)
