"""Model-written locks whose bug shows only when servers restart, for the scenarios of an upgrade."""

import secrets
import sys
from typing import ClassVar

from fencepost_worker import Acquire, Held, Lock, run

import etcd_clients
import zookeeper_clients


class EtcdErrorAsGrant(etcd_clients.Correct):
    """Goes on as the holder if its server refuses the connection."""

    last_fence = 1

    def acquire(self, ask: Acquire) -> Held | None:
        try:
            held = super().acquire(ask)
        except ConnectionError:
            return Held(secrets.token_hex(8), fence=self.last_fence, ttl=ask.ttl)

        if held and held.fence:
            self.last_fence = held.fence
        return held


class ZxidToken(zookeeper_clients.Correct):
    """The fencing token is the id of the transaction that created the holder's node."""

    promises: ClassVar[dict[str, bool]] = {}

    def token(self, zxid: int) -> int:
        return zxid

    def acquire(self, ask: Acquire) -> Held | None:
        held = super().acquire(ask)
        if held is None:
            return None

        stat = zookeeper_clients.retried(lambda: self.zk.exists(held.owner))
        return Held(held.owner, fence=self.token(stat.czxid), ttl=self.ttl)


class ShortZxidToken(ZxidToken):
    """Keeps only 32 bits of the id. Those bits are a counter that each new leader starts again."""

    def token(self, zxid: int) -> int:
        return zxid & 0xFFFFFFFF


CLIENTS: dict[str, type[Lock]] = {
    "etcd-error-as-grant": EtcdErrorAsGrant,
    "zxid-token": ZxidToken,
    "short-zxid-token": ShortZxidToken,
}

if __name__ == "__main__":
    run(CLIENTS[sys.argv[1]])
