"""A job that sends each due payout to a bank. A Redis lock keeps two copies from running at once.

It has a bug on purpose: it pays the rows that it read before it took the lock. To fix it, replace
`for payout in due:` with `for payout in due_payouts(db):`.
"""

import json
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from threading import Event, Thread
from typing import NamedTuple
from urllib.request import Request, urlopen

import psycopg
from redis import Redis, RedisError
from redis.lock import Lock

LEASE_SECONDS = 30


class Payout(NamedTuple):
    id: int
    cents: int


def due_payouts(db: psycopg.Connection) -> list[Payout]:
    rows = db.execute("SELECT id, cents FROM payouts WHERE NOT paid ORDER BY id")
    return [Payout(*row) for row in rows]


def pay(db: psycopg.Connection, payout: Payout) -> None:
    body = json.dumps({"payout": payout.id, "cents": payout.cents}).encode()
    transfer = Request(os.environ["BANK_URL"] + "/transfers", body, {"Content-Type": "application/json"})
    with urlopen(transfer, timeout=10) as response:
        response.read()

    db.execute("UPDATE payouts SET paid = true WHERE id = %s", [payout.id])


def renew(lock: Lock, done: Event) -> None:
    while not done.wait(LEASE_SECONDS / 3):
        try:
            lock.reacquire()
        except RedisError as error:
            print(f"the lock was not renewed: {error}", file=sys.stderr)


@contextmanager
def holding(lock: Lock) -> Iterator[None]:
    """Renews a lock during the block, and releases it afterwards."""
    done = Event()
    Thread(target=renew, args=(lock, done), daemon=True).start()
    try:
        yield
    finally:
        done.set()
        lock.release()


def main() -> None:
    redis = Redis.from_url(os.environ["REDIS_URL"])
    lock = Lock(redis, "lock:payouts", timeout=LEASE_SECONDS, thread_local=False)

    with psycopg.connect(os.environ["DATABASE_URL"], autocommit=True) as db:
        due = due_payouts(db)
        print(f"{len(due)} payouts are due")

        if not lock.acquire(blocking=False):
            print("another copy is running")
            return

        with holding(lock):
            for payout in due:
                if not lock.owned():
                    sys.exit("the lock was lost")
                pay(db, payout)


if __name__ == "__main__":
    main()
