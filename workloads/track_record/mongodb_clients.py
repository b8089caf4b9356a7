"""Model-written locks on MongoDB through pymongo: a correct one, and a variant with one bug."""

import secrets
import sys
from typing import Any

import pymongo
from fencepost_worker import Acquire, Held, Lock, Setup, run

Document = dict[str, Any]
IS_UNEXPIRED = {"$gt": ["$expires", "$$NOW"]}


def expiry(ttl: float | None) -> Document:
    assert ttl is not None, "MongoDB locks have a lease"
    return {"$add": ["$$NOW", round(ttl * 1000)]}


class Correct(Lock):
    """A document with an owner and an expiry time, which only the server's clock sets and compares."""

    promises = {"fence": False}  # noqa: RUF012

    def __init__(self, setup: Setup) -> None:
        client: pymongo.MongoClient[Document] = pymongo.MongoClient(setup.endpoints, timeoutMS=setup.timeout * 1000)
        self.leases = client.track_record.leases

    def acquire(self, ask: Acquire) -> Held | None:
        owner = secrets.token_hex(8)
        return Held(owner, ttl=ask.ttl) if self.take(ask, owner) else None

    def take(self, ask: Acquire, owner: str) -> bool:
        lease = {"_id": ask.key, "owner": owner, "expires": expiry(ask.ttl)}
        change = {"$replaceWith": {"$cond": [IS_UNEXPIRED, "$$ROOT", lease]}}
        result = self.leases.update_one({"_id": ask.key}, [change], upsert=True)
        return bool(result.modified_count or result.upserted_id)

    def if_owner(self, held: Held) -> Document:
        return {"_id": held.key, "owner": held.owner, "$expr": IS_UNEXPIRED}

    def renew(self, held: Held) -> bool:
        change = {"$set": {"expires": expiry(held.ttl)}}
        return self.leases.update_one(self.if_owner(held), [change]).matched_count == 1

    def release(self, held: Held) -> bool:
        return self.leases.delete_one(self.if_owner(held)).deleted_count == 1


class FindThenUpdate(Correct):
    def take(self, ask: Acquire, owner: str) -> bool:
        if self.leases.find_one({"_id": ask.key, "$expr": IS_UNEXPIRED}):
            return False
        self.leases.update_one({"_id": ask.key}, [{"$set": {"owner": owner, "expires": expiry(ask.ttl)}}], upsert=True)
        return True


CLIENTS: dict[str, type[Lock]] = {"correct": Correct, "find-then-update": FindThenUpdate}

if __name__ == "__main__":
    run(CLIENTS[sys.argv[1]])
