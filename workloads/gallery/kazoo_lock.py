"""kazoo's Lock and Semaphore on ZooKeeper: the lease is the session, the fence the creation of the lock's node."""

import kazoo
from fencepost_worker import Held, Lock, run
from kazoo.client import KazooClient
from kazoo.exceptions import KazooException, LockTimeout


class Kazoo(Lock):
    name = f"kazoo {kazoo.__version__}"
    promises = {"semaphore": True}

    def __init__(self, setup):
        self.ttl = setup.ttl
        self.zk = KazooClient(",".join(setup.endpoints), timeout=setup.ttl)
        self.zk.add_listener(lambda state: setup.lose(f"session {state}") if state != "CONNECTED" else None)
        self.zk.start(timeout=15)

    def acquire(self, ask):
        path = f"/gallery/{ask.key}"
        if ask.mode == "semaphore":
            lock = self.zk.Semaphore(path, max_leases=ask.permits)
        else:
            lock = self.zk.Lock(path)
        try:
            if not lock.acquire(blocking=ask.wait > 0, timeout=ask.wait or None):
                return None
        except LockTimeout:
            return None
        node = lock.create_path if ask.mode == "semaphore" else f"{path}/{lock.node}"
        ask.stamp()  # it waited in the queue: the session is good from here
        try:
            stat = self.look(node)
        except KazooException:
            lock.release()
            raise
        return Held(node, fence=stat.czxid, ttl=self.ttl, handle=lock) if stat else None

    def look(self, node):
        self.zk.sync(node)  # the leader answers, so the session lives
        return self.zk.exists(node)

    def renew(self, held):
        return self.look(held.owner) is not None

    def release(self, held):
        return held.handle.release()


run(Kazoo)
