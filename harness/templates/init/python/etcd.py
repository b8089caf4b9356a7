"""A Fencepost worker for a lock on etcd, through its HTTP gateway.

To test your own lock, call it in acquire, renew and release, and connect it to `self.setup.endpoints`.
fencepost_worker/lock.py documents these methods. Times are in seconds.
"""

from __future__ import annotations

import base64
import json
import math
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection
from typing import Any, ClassVar

from fencepost_worker import Acquire, Held, Lock, run


class EtcdLock(Lock):
    """The lock is a key with a lease, and its fencing token is the revision that created the key."""

    # Waiters poll, so they are not served in order as they are by etcd's own lock service.
    promises: ClassVar[dict[str, bool]] = {"fence": True, "fifo": False}
    server = 0

    def acquire(self, ask: Acquire) -> Held | None:
        """Makes one attempt, and returns None if the lock is busy."""
        key = base64.b64encode(ask.key.encode()).decode()
        if self.post("kv/range", key=key).get("kvs"):
            return None
        lease = self.post("lease/grant", TTL=math.ceil(ask.ttl or 0))
        is_absent = {"key": key, "target": "CREATE", "create_revision": 0}
        put = {"request_put": {"key": key, "lease": lease["ID"]}}
        result = self.post("kv/txn", compare=[is_absent], success=[put])
        if not result.get("succeeded"):
            return None  # The unused lease expires by itself.
        return Held(lease["ID"], fence=int(result["header"]["revision"]), ttl=int(lease["TTL"]))

    def renew(self, held: Held) -> bool:
        return int(self.post("lease/keepalive", ID=held.owner)["result"].get("TTL", 0)) > 0

    def release(self, held: Held) -> bool:
        return "header" in self.post("lease/revoke", ID=held.owner)

    def post(self, path: str, **body: object) -> Any:
        """An exception means that the outcome is unknown. The next request then goes to another server."""
        server = self.server
        try:
            return self.send(server, path, body)
        except Exception:
            self.server = (server + 1) % len(self.setup.endpoints)
            raise

    def send(self, server: int, path: str, body: object) -> Any:
        """Returns the response, which is empty if the lease to revoke is unknown."""
        with closing(HTTPConnection(*self.setup.address(server), timeout=self.setup.timeout)) as connection:
            connection.request("POST", f"/v3/{path}", json.dumps(body))
            response = connection.getresponse()
            text = response.read().decode()

        if response.status == HTTPStatus.NOT_FOUND and path == "lease/revoke":
            return {}
        # A keepalive is a stream, which reports an error in its body.
        if response.status != HTTPStatus.OK or "error" in json.loads(text):
            raise ConnectionError(f"{path}: {text}")
        return json.loads(text)


if __name__ == "__main__":
    run(EtcdLock)
