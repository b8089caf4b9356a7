"""A fenced store in PostgreSQL, on psycopg. Each row remembers the highest token that has read or written it.

To test your own store, call it in read and write. Connect it to `self.setup.store_address()` as the user `postgres`, to
the database `postgres`, without a password. fencepost_worker/store.py documents these methods.
"""

from __future__ import annotations

import math

import psycopg
from fencepost_worker import Held, NoEffect, Rejected, Setup, Store, run
from psycopg.rows import TupleRow

# Two sessions that create a table at once need a lock.
SCHEMA = """SELECT pg_advisory_xact_lock(0, 1);
    CREATE TABLE IF NOT EXISTS ledger (name text PRIMARY KEY, value bigint, fence bigint NOT NULL)"""


class FencedStore(Store):
    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        self.connection: psycopg.Connection | None = None

    def read(self, held: Held) -> int | None:
        # The read raises the fence too. Otherwise, an old holder could still write between this read and its write.
        sql = """INSERT INTO ledger (name, fence) VALUES (%(name)s, %(token)s)
            ON CONFLICT (name) DO UPDATE SET fence = EXCLUDED.fence WHERE ledger.fence <= EXCLUDED.fence
            RETURNING value"""
        row = self.execute(sql, name=held.key, token=held.fence).fetchone()
        if row is None:
            raise Rejected
        value: int | None = row[0]
        return value

    def write(self, held: Held, value: int) -> None:
        # One statement checks and writes. It accepts an equal token, because a holder may write more than once.
        sql = """UPDATE ledger SET value = %(value)s, fence = %(token)s
            WHERE name = %(name)s AND fence <= %(token)s"""
        if self.execute(sql, name=held.key, token=held.fence, value=value).rowcount == 0:
            raise Rejected

    def execute(self, sql: str, **values: str | int | None) -> psycopg.Cursor[TupleRow]:
        """Runs one statement. It is never retried, because a statement whose connection broke may still take effect."""
        if self.connection is None or self.connection.closed:
            self.connection = connect(self.setup)
        return self.connection.execute(sql, values)


def connect(setup: Setup) -> psycopg.Connection:
    host, port = setup.store_address()
    try:
        connection = psycopg.connect(
            host=host,
            port=port,
            user=setup.store_params.get("user", "postgres"),
            password=setup.store_params.get("password"),
            dbname=setup.store_params.get("dbname", "postgres"),
            connect_timeout=math.ceil(setup.timeout),
            tcp_user_timeout=math.ceil(setup.timeout * 1000),
            autocommit=True,
            prepare_threshold=None,  # A pooler may give each statement another session.
        )
        connection.execute(SCHEMA)
    except psycopg.Error as error:
        raise NoEffect(f"connect: {error}") from error
    return connection


if __name__ == "__main__":
    run(None, store=FencedStore)  # Without a lock, Fencepost chooses the tokens.
