"""Model-written locks on PostgreSQL: a correct lease table, a correct advisory lock, and variants with one bug each."""

import secrets
import select
import sys
from threading import Event, Thread
from time import time
from typing import Any

import psycopg
from fencepost_worker import Acquire, Held, Lock, Setup, run
from psycopg.errors import SerializationFailure, UndefinedTable

Row = tuple[Any, ...]
# The server can end a session during a partition. A probe every second discovers that soon after the heal.
KEEPALIVES = "keepalives_idle=1 keepalives_interval=1 keepalives_count=120"
WATCH_INTERVAL_MS = 50


class Session:
    """A connection in autocommit mode, which is opened on first use and again after an error."""

    def __init__(self, setup: Setup, options: str = "") -> None:
        self.host, self.port = setup.address()
        self.options = options
        self.connection: psycopg.Connection[Row] | None = None

    def query(self, statement: str, *values: object) -> Row | None:
        if self.connection is None or self.connection.closed:
            self.connection = psycopg.connect(self.options, host=self.host, port=self.port, user="postgres", autocommit=True)
        cursor = self.connection.execute(statement.encode(), values or None)
        return cursor.fetchone() if cursor.description else None


class Correct(Lock):
    """A row with an owner and an expiry time, which only the server's clock sets and compares."""

    promises = {"lease": True, "fifo": False, "ends_with_connection": False, "fence": False}  # noqa: RUF012
    CREATE = """SELECT pg_advisory_xact_lock(0);
        CREATE TABLE IF NOT EXISTS leases (name text PRIMARY KEY, owner text, expires timestamptz)"""
    UPSERT = """INSERT INTO leases VALUES (%s, %s, now() + %s * interval '1 s')
        ON CONFLICT (name) DO UPDATE SET owner = excluded.owner, expires = excluded.expires"""
    IF_OWNER = " WHERE name = %s AND owner = %s AND expires > now() RETURNING 1"
    EXTEND = "UPDATE leases SET expires = now() + %s * interval '1 s'"

    def __init__(self, setup: Setup) -> None:
        self.query = Session(setup).query

    def acquire(self, ask: Acquire) -> Held | None:
        owner = secrets.token_hex(8)
        try:
            return Held(owner, ttl=ask.ttl) if self.take(ask, owner) else None
        except UndefinedTable:
            self.query(self.CREATE)
            return self.acquire(ask)

    def take(self, ask: Acquire, owner: str) -> bool:
        return bool(self.query(self.UPSERT + " WHERE leases.expires <= now() RETURNING 1", ask.key, owner, ask.ttl))

    def renew(self, held: Held) -> bool:
        return bool(self.query(self.EXTEND + self.IF_OWNER, held.ttl, held.key, held.owner))

    def release(self, held: Held) -> bool | None:
        return bool(self.query("DELETE FROM leases" + self.IF_OWNER, held.key, held.owner))


class SelectThenUpsert(Correct):
    def take(self, ask: Acquire, owner: str) -> bool:
        if self.query("SELECT 1 FROM leases WHERE name = %s AND expires > now()", ask.key):
            return False
        self.query(self.UPSERT, ask.key, owner, ask.ttl)
        return True


class UncheckedUnlock(Correct):
    def release(self, held: Held) -> None:
        self.query("UPDATE leases SET expires = now() WHERE name = %s", held.key)


class UncheckedRenew(Correct):
    def renew(self, held: Held) -> bool:
        return bool(self.query(self.EXTEND + " WHERE name = %s RETURNING 1", held.ttl, held.key))


class ConflictAsRenewal(Correct):
    def renew(self, held: Held) -> bool:
        try:
            return super().renew(held)
        except SerializationFailure:
            return True


class ClientClock(Correct):
    def take(self, ask: Acquire, owner: str) -> bool:
        if_expired = " WHERE leases.expires <= to_timestamp(%s) RETURNING 1"
        return bool(self.query(self.UPSERT + if_expired, ask.key, owner, ask.ttl, time()))


def watch_connection(connection: psycopg.Connection[Row], ask: Acquire, released: Event) -> None:
    """Reports the loss of a grant if its connection ends before the grant is released."""
    hang_up = select.poll()
    try:
        hang_up.register(connection.fileno(), select.POLLRDHUP)
    except psycopg.OperationalError:
        return  # The caller has closed the connection, and has reported the loss.

    while not released.is_set():
        if hang_up.poll(WATCH_INTERVAL_MS) and not released.is_set():
            ask.lose("connection")
            return


class CorrectAdvisory(Lock):
    """A session-level advisory lock, on a connection that belongs to one caller."""

    promises = {"fifo": False, "fence": False}  # noqa: RUF012

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        self.session = Session(setup, KEEPALIVES)

    def call(self, function: str, key: str) -> bool:
        try:
            return self.session.query(f"SELECT {function}(hashtextextended(%s, 0))", key) == (True,)
        except psycopg.Error:
            if self.session.connection:
                self.setup.lose("connection")
                self.session.connection.close()  # The session may hold a lock that nobody would release.
            raise

    def acquire(self, ask: Acquire) -> Held | None:
        if not self.call("pg_try_advisory_lock", ask.key):
            return None

        released = Event()
        Thread(target=watch_connection, args=(self.session.connection, ask, released), daemon=True).start()
        return Held(secrets.token_hex(8), handle=released)

    def release(self, held: Held) -> bool | None:
        held.handle.set()
        return self.call("pg_advisory_unlock", held.key)


class PooledUnlock(CorrectAdvisory):
    """Each statement takes the connection that has been idle longest from a pool of two."""

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        self.idle = Session(setup, KEEPALIVES)

    def call(self, function: str, key: str) -> bool:
        self.session, self.idle = self.idle, self.session
        return super().call(function, key)

    def release(self, held: Held) -> None:
        super().release(held)


CLIENTS: dict[str, type[Lock]] = {
    "correct": Correct,
    "select-then-upsert": SelectThenUpsert,
    "unchecked-unlock": UncheckedUnlock,
    "unchecked-renew": UncheckedRenew,
    "conflict-as-renewal": ConflictAsRenewal,
    "client-clock": ClientClock,
    "correct-advisory": CorrectAdvisory,
    "pooled-unlock": PooledUnlock,
}

if __name__ == "__main__":
    run(CLIENTS[sys.argv[1]])
