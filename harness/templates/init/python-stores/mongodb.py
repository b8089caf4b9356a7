"""A fenced store in MongoDB, on PyMongo. Each document remembers the highest token that has read or written it.

To test your own store, call it in read and write, and connect it to `self.setup.store_endpoints`.
fencepost_worker/store.py documents these methods.
"""

from __future__ import annotations

from typing import Any

from fencepost_worker import Held, Rejected, Setup, Store, run
from pymongo import MongoClient, ReturnDocument


class FencedStore(Store):
    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        # PyMongo may retry a write on a replica set. That is safe, because the server applies it only once.
        client: MongoClient[dict[str, Any]] = MongoClient(
            list(setup.store_endpoints),
            w="majority",  # A failover must not roll back a fence that was raised.
            connectTimeoutMS=setup.timeout * 1000,
            serverSelectionTimeoutMS=setup.timeout * 1000,
            socketTimeoutMS=setup.timeout * 1000,
        )
        self.ledger = client.app.ledger

    def read(self, held: Held) -> Any:
        # The read raises the fence too. Otherwise, an old holder could still write between this read and its write.
        document = self.ledger.find_one_and_update(
            {"_id": held.key},
            {"$max": {"fence": held.fence}},
            upsert=True,
            return_document=ReturnDocument.AFTER,
        )
        if document is None or document["fence"] > held.fence:
            raise Rejected
        return document.get("value")

    def write(self, held: Held, value: int) -> None:
        # One update checks and writes. It accepts an equal token, because a holder may write more than once.
        guard = {"_id": held.key, "fence": {"$lte": held.fence}}
        result = self.ledger.update_one(guard, {"$set": {"value": value, "fence": held.fence}})
        # `modified_count` would be 0 for a repeated write too.
        if result.matched_count == 0:
            raise Rejected


if __name__ == "__main__":
    run(None, store=FencedStore)  # Without a lock, Fencepost chooses the tokens.
