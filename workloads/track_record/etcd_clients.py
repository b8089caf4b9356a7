"""Model-written locks on etcd's HTTP gateway: two correct ones, and variants with one bug each."""

import json
import math
import sys
from base64 import b64encode
from contextlib import closing
from http.client import HTTPConnection
from time import monotonic, sleep
from typing import Any

from fencepost_worker import Acquire, Held, Lock, Setup, run

POLL_SECONDS = 0.05


def encode(text: str) -> str:
    return b64encode(text.encode()).decode()


class Correct(Lock):
    """One key under a lease of its own. The owner is the lease, and the fencing token is the key's revision."""

    promises = {"fifo": False}  # noqa: RUF012

    def __init__(self, setup: Setup) -> None:
        self.address = setup.address(setup.worker % len(setup.endpoints))
        self.timeout = setup.timeout

    def post(self, path: str, **body: object) -> Any:
        with closing(HTTPConnection(*self.address, timeout=self.timeout)) as connection:
            connection.request("POST", f"/v3/{path}", json.dumps(body).encode())
            reply = json.load(connection.getresponse())
        if "error" in reply:
            raise RuntimeError(reply["error"])
        return reply

    def acquire(self, ask: Acquire) -> Held | None:
        lease = self.post("lease/grant", TTL=math.ceil(ask.ttl or 0))
        revision = self.take(ask, lease["ID"])
        if revision is None:
            self.post("lease/revoke", ID=lease["ID"])
            return None
        return Held(lease["ID"], fence=revision, ttl=int(lease["TTL"]))

    def path(self, key: str, lease: str) -> str:
        return encode(key)

    def take(self, ask: Acquire, lease: str) -> int | None:
        key = self.path(ask.key, lease)
        return self.create(key, {"key": key, "value": encode(lease), "lease": lease})

    def create(self, key: str, put: dict[str, str]) -> int | None:
        absent = {"key": key, "target": "CREATE", "create_revision": 0}
        reply = self.post("kv/txn", compare=[absent], success=[{"request_put": put}])
        return int(reply["header"]["revision"]) if reply.get("succeeded") else None

    def keep_alive(self, lease: str) -> bool:
        return int(self.post("lease/keepalive", ID=lease)["result"].get("TTL", 0)) > 0

    def renew(self, held: Held) -> bool:
        return self.keep_alive(held.owner)

    def release(self, held: Held) -> bool | None:
        key = self.path(held.key, held.owner)
        ours = {"key": key, "target": "VALUE", "value": encode(held.owner)}
        reply = self.post("kv/txn", compare=[ours], success=[{"request_delete_range": {"key": key}}])
        return bool(reply.get("succeeded"))


class GetThenPut(Correct):
    def take(self, ask: Acquire, lease: str) -> int | None:
        key = self.path(ask.key, lease)
        if self.post("kv/range", key=key).get("kvs"):
            return None
        return int(self.post("kv/put", key=key, value=encode(lease), lease=lease)["header"]["revision"])


class DeleteByName(Correct):
    def release(self, held: Held) -> None:
        self.post("kv/deleterange", key=self.path(held.key, held.owner))


class ExpiredKeepAlive(Correct):
    def keep_alive(self, lease: str) -> bool:
        self.post("lease/keepalive", ID=lease)
        return True


class LastLeaseOnly(Correct):
    lease = ""

    def take(self, ask: Acquire, lease: str) -> int | None:
        self.lease = lease
        return super().take(ask, lease)

    def renew(self, held: Held) -> bool:
        return self.keep_alive(self.lease)


class CorrectQueue(Correct):
    """Each caller puts a key under the lock's prefix, and polls until its key is the oldest."""

    def path(self, key: str, lease: str) -> str:
        return encode(f"{key}/{lease}")

    def take(self, ask: Acquire, lease: str) -> int | None:
        until = monotonic() + ask.wait
        revision = super().take(ask, lease)
        if revision is None:
            return None
        while not self.is_first(ask.key, revision):
            if monotonic() >= until:
                return None
            sleep(POLL_SECONDS)
            ask.stamp()
            self.keep_alive(lease)
        return revision

    def queue(self, key: str) -> list[int]:
        reply = self.post("kv/range", key=encode(f"{key}/"), range_end=encode(f"{key}0"), keys_only=True)
        return sorted(int(entry["create_revision"]) for entry in reply.get("kvs", []))

    def is_first(self, key: str, revision: int) -> bool:
        queue = self.queue(key)
        if revision not in queue:
            raise RuntimeError("the lease expired during the wait")
        return queue[0] == revision


class ExpiredWaiter(CorrectQueue):
    def is_first(self, key: str, revision: int) -> bool:
        return not any(other < revision for other in self.queue(key))


CLIENTS: dict[str, type[Lock]] = {
    "correct": Correct,
    "get-then-put": GetThenPut,
    "delete-by-name": DeleteByName,
    "expired-keepalive": ExpiredKeepAlive,
    "last-lease-only": LastLeaseOnly,
    "correct-queue": CorrectQueue,
    "expired-waiter": ExpiredWaiter,
}

if __name__ == "__main__":
    run(CLIENTS[sys.argv[1]])
