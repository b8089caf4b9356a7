"""A lease table in PostgreSQL, and stores that check it. Usage: lease_table.py STORE [OPTION...]

The lock and the store share a connection pool, and both use transactions. The options are:

- pipeline: send statements in psycopg's pipeline mode, some time before their Flush or Sync;
- watchdog: the lock renews by itself, and `is_held` asks the server;
- unchecked-release: a bug, in which a release ends the lease of any holder;
- fragile: a late release fails, and the process cannot write afterwards;
- unlucky: the same happens once in the whole test, to the first release that follows a write.
"""

import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path
from typing import Any, ClassVar

sys.path.append(str(Path(__file__).resolve().parents[4] / "workloads/kits/python"))

import psycopg
from fencepost_worker import Acquire, Held, Lock, Rejected, Setup, Store, run

SCHEMA = """SELECT pg_advisory_xact_lock(1);
CREATE TABLE IF NOT EXISTS lease (name text PRIMARY KEY, token bigint, expires timestamptz);
CREATE TABLE IF NOT EXISTS ledger (name text PRIMARY KEY, value bigint)"""
ACQUIRE = """INSERT INTO lease VALUES (%s, 1, clock_timestamp() + %s * interval '1 s') ON CONFLICT (name)
DO UPDATE SET token = lease.token + 1, expires = excluded.expires WHERE lease.expires < clock_timestamp() RETURNING token"""
IS_LIVE = "name = %s AND token = %s AND expires > clock_timestamp()"
RENEW = f"UPDATE lease SET expires = clock_timestamp() + %s * interval '1 s' WHERE {IS_LIVE} RETURNING 1"
UPSERT = "ON CONFLICT (name) DO UPDATE SET value = excluded.value RETURNING 1"
IS_FIRST_RELEASE = "INSERT INTO ledger SELECT 'released', 1 FROM ledger WHERE name = %s ON CONFLICT DO NOTHING RETURNING 1"

idle: list[psycopg.Connection] = []
broken = threading.Event()


@contextmanager
def connection(setup: Setup) -> Iterator[psycopg.Connection]:
    """A connection of the pool. It is closed after any error."""
    try:
        db = idle.pop()
    except IndexError:
        host, port = setup.address()
        db = psycopg.connect(host=host, port=port, user="postgres", autocommit=True, connect_timeout=5, prepare_threshold=None)
    try:
        yield db
    except BaseException:
        db.close()
        raise
    idle.append(db)


def query(setup: Setup, sql: str, *values: Any, in_transaction: bool = False) -> Any:
    """The first value that a statement returns, or None."""
    is_pipelined = "pipeline" in sys.argv
    with connection(setup) as db, db.pipeline() if is_pipelined else nullcontext():
        if in_transaction:
            db.execute("BEGIN")
        cursor = db.execute(sql, values)
        if is_pipelined:
            time.sleep(0.005)
        if in_transaction:
            db.execute("COMMIT")
        row = cursor.fetchone()
    return row and row[0]


def migrate(setup: Setup) -> None:
    with connection(setup) as db:
        db.execute(SCHEMA)


def renew(setup: Setup, held: Held) -> bool:
    return bool(query(setup, RENEW, held.ttl, held.key, held.fence, in_transaction=True))


class Lease(Lock):
    promises: ClassVar = {"lease": True, "fence": True}

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        setup.once("schema", lambda: migrate(setup))

    def acquire(self, ask: Acquire) -> Held | None:
        token = query(self.setup, ACQUIRE, ask.key, ask.ttl)
        return token and Held(fence=token, ttl=ask.ttl)

    def renew(self, held: Held) -> bool:
        return renew(self.setup, held)

    def release(self, held: Held) -> bool:
        sql = "UPDATE lease SET expires = 'epoch' WHERE name = %s AND (token = %s OR %s) RETURNING 1"
        was_held = bool(query(self.setup, sql, held.key, held.fence, "unchecked-release" in sys.argv))
        if "fragile" in sys.argv and not was_held:
            broken.set()
        if "unlucky" in sys.argv and query(self.setup, IS_FIRST_RELEASE, held.key):
            broken.set()
        if broken.is_set():
            raise RuntimeError("the release has left a transaction open")
        return was_held


class WatchdogLease(Lease):
    promises: ClassVar = {**Lease.promises, "self_renewing": True}

    def acquire(self, ask: Acquire) -> Held | None:
        deadline = time.monotonic() + ask.wait
        while not (held := super().acquire(ask)) and time.monotonic() < deadline:
            time.sleep(0.02)
        if held:
            held.handle = threading.Event()
            threading.Thread(target=self.watch, args=(ask, held), daemon=True).start()
        return held

    def watch(self, ask: Acquire, held: Held) -> None:
        try:
            while not held.handle.wait(ask.ttl / 3) and self.renew(held):
                pass
        finally:
            if not held.handle.is_set():
                ask.lose("the renewal failed")

    def is_held(self, held: Held) -> bool:
        return bool(query(self.setup, f"SELECT true FROM lease WHERE {IS_LIVE}", held.key, held.fence, in_transaction=True))

    def release(self, held: Held) -> bool:
        held.handle.set()
        return super().release(held)


class Ok(Store):
    row_lock = "FOR SHARE"

    def read(self, held: Held) -> Any:
        return query(self.setup, "SELECT value FROM ledger WHERE name = %s", held.key)

    def write(self, held: Held, value: int) -> None:
        sql = f"INSERT INTO ledger SELECT name, %s FROM lease WHERE name = %s AND token = %s {self.row_lock} {UPSERT}"
        if broken.is_set() or not query(self.setup, sql, value, held.key, held.fence, in_transaction=True):
            raise Rejected


class LateCommit(Ok):
    """The next holder can read between the write's check and its COMMIT."""

    row_lock = ""


class LateCommitAndSlowRead(LateCommit):
    """A read keeps the server busy, as an overloaded machine would."""

    def read(self, held: Held) -> Any:
        spin = "DO $$ BEGIN WHILE clock_timestamp() < now() + '0.4 s' LOOP END LOOP; END $$"
        with connection(self.setup) as db:
            db.execute(spin)
        return super().read(held)


class LateCommitAndDistantRead(LateCommit):
    """A read takes long while the server is idle, as it would over a slow network."""

    def read(self, held: Held) -> Any:
        with connection(self.setup) as db:
            db.execute("SELECT pg_sleep(0.4)")
        return super().read(held)


class RenewThenWrite(Ok):
    """The write's check is a renewal, and its lease can end after that."""

    def write(self, held: Held, value: int) -> None:
        if held.ttl is None or not renew(self.setup, held):
            raise Rejected
        query(self.setup, f"INSERT INTO ledger VALUES (%s, %s) {UPSERT}", held.key, value)


run(WatchdogLease if "watchdog" in sys.argv else Lease, store=globals()[sys.argv[1]])
