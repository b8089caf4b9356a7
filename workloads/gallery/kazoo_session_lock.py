"""kazoo's Lock. The client's session is the lease, and a state listener reports its loss."""

from typing import ClassVar

from fencepost_worker import Acquire, Held, Lock, Setup, run
from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import LockTimeout
from kazoo.version import __version__


class KazooLock(Lock):
    name = f"kazoo {__version__}"
    promises: ClassVar = {"self_renewing": True, "fence": False}

    def __init__(self, setup: Setup) -> None:
        self.ttl = setup.ttl
        self.zk = KazooClient(",".join(setup.endpoints), timeout=setup.ttl)
        self.zk.start()

    def acquire(self, ask: Acquire) -> Held | None:
        lock = self.zk.Lock(f"/gallery/{ask.key}")
        try:
            if not lock.acquire(blocking=ask.wait > 0, timeout=ask.wait or None):
                return None
        except LockTimeout:
            return None

        # kazoo's documentation tells a holder to stop on SUSPENDED as well as on LOST.
        def on_state(state: str) -> None:
            if state != KazooState.CONNECTED:
                ask.lose(f"session {state}")

        self.zk.add_listener(on_state)
        on_state(self.zk.state)
        return Held(lock.node, ttl=self.ttl, handle=(lock, on_state))

    def release(self, held: Held) -> None:
        """The result of `release()` is undocumented, and is true for a lost lock, so it is not reported."""
        lock, on_state = held.handle
        self.zk.remove_listener(on_state)
        lock.release()


run(KazooLock)
