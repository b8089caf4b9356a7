"""A fenced store in MySQL or MariaDB, on PyMySQL. Each row remembers the highest token that has read or written it.

To test your own store, call it in read and write. Connect it to `self.setup.store_address()` as the user `fencepost`, to
the database `fencepost`, without a password. fencepost_worker/store.py documents these methods.
"""

from __future__ import annotations

import pymysql
from fencepost_worker import Held, NoEffect, Rejected, Setup, Store, run
from pymysql.constants import CLIENT
from pymysql.cursors import Cursor

SCHEMA = "CREATE TABLE IF NOT EXISTS ledger (name VARBINARY(255) PRIMARY KEY, value BIGINT, fence BIGINT NOT NULL)"


class FencedStore(Store):
    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        self.connection: pymysql.Connection[Cursor] | None = None

    def read(self, held: Held) -> int | None:
        # The read raises the fence first. Otherwise, an old holder could still write between this read and its write.
        sql = """INSERT INTO ledger (name, fence) VALUES (%(name)s, %(token)s)
            ON DUPLICATE KEY UPDATE fence = GREATEST(fence, %(token)s)"""
        self.execute(sql, name=held.key, token=held.fence)

        sql = "SELECT value FROM ledger WHERE name = %(name)s AND fence <= %(token)s"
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

    def execute(self, sql: str, **values: str | int | None) -> Cursor:
        """Runs one statement. It is never retried, because a statement whose connection broke may still take effect."""
        if self.connection is None or not self.connection.open:
            self.connection = connect(self.setup)
        cursor = self.connection.cursor()
        cursor.execute(sql, values)
        return cursor


def connect(setup: Setup) -> pymysql.Connection[Cursor]:
    host, port = setup.store_address()
    try:
        connection = pymysql.connect(
            host=host,
            port=port,
            user=setup.store_params.get("user", "fencepost"),
            password=setup.store_params.get("password", ""),
            database=setup.store_params.get("dbname", "fencepost"),
            connect_timeout=setup.timeout,
            read_timeout=setup.timeout,
            write_timeout=setup.timeout,
            autocommit=True,
            # By default, MySQL counts only the rows that changed, so a repeated write would look like a rejected one.
            client_flag=CLIENT.FOUND_ROWS,
        )
        connection.cursor().execute(SCHEMA)
    except pymysql.Error as error:
        raise NoEffect(f"connect: {error}") from error
    return connection


if __name__ == "__main__":
    run(None, store=FencedStore)  # Without a lock, Fencepost chooses the tokens.
