"""A fenced store in PostgreSQL. Each row remembers the highest token that has read or written it.

To test your own store, call it in read and write. Connect it to `self.setup.store_address()` as the user `postgres`, to
the database `postgres`, without a password. fencepost_worker/store.py documents these methods.
"""

from __future__ import annotations

import socket
import struct
from typing import BinaryIO

from fencepost_worker import Held, NoEffect, Rejected, Setup, Store, run

# Two sessions that create a table at once need a lock.
SCHEMA = """SELECT pg_advisory_xact_lock(0, 1);
    CREATE TABLE IF NOT EXISTS ledger (name text PRIMARY KEY, value bigint, fence bigint NOT NULL)"""


class FencedStore(Store):
    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        self.database = Database(setup)

    def read(self, held: Held) -> str | None:
        # The read raises the fence too. Otherwise, an old holder could still write between this read and its write.
        sql = """INSERT INTO ledger (name, fence) VALUES (%(name)s, %(token)s)
            ON CONFLICT (name) DO UPDATE SET fence = EXCLUDED.fence WHERE ledger.fence <= EXCLUDED.fence
            RETURNING value"""
        rows = self.database.query(sql, name=held.key, token=held.fence)
        if not rows:
            raise Rejected
        return rows[0]

    def write(self, held: Held, value: int) -> None:
        # One statement checks and writes. It accepts an equal token, because a holder may write more than once.
        sql = """UPDATE ledger SET value = %(value)s, fence = %(token)s
            WHERE name = %(name)s AND fence <= %(token)s RETURNING name"""
        if not self.database.query(sql, name=held.key, token=held.fence, value=value):
            raise Rejected


# The rest is a minimal client, so that this example needs no package. Replace it with your driver, such as psycopg.

PROTOCOL_3 = "\0\3\0\0"


class Database:
    def __init__(self, setup: Setup) -> None:
        self.setup = setup
        self.connection: socket.socket | None = None

    def query(self, sql: str, **values: str | int | None) -> list[str | None]:
        """Returns the first column of each row. After an error, the next query opens a new connection."""
        connection, self.connection = self.connection or self.connect(), None
        rows = exchange(connection, b"Q", sql % {name: quote(value) for name, value in values.items()})
        self.connection = connection
        return rows

    def connect(self) -> socket.socket:
        try:
            connection = socket.create_connection(self.setup.store_address(), self.setup.timeout)
            exchange(connection, b"", PROTOCOL_3 + "user\0postgres\0database\0postgres\0")
            exchange(connection, b"Q", SCHEMA)
        except OSError as error:
            raise NoEffect(f"connect: {error}") from error
        return connection


def quote(value: str | int | None) -> str:
    if isinstance(value, str):
        return "'" + value.replace("'", "''") + "'"
    return "NULL" if value is None else str(value)


def exchange(connection: socket.socket, kind: bytes, text: str) -> list[str | None]:
    """Sends one message, and reads until the server is ready for the next."""
    body = text.encode() + b"\0"
    connection.sendall(kind + struct.pack("!I", len(body) + 4) + body)

    rows: list[str | None] = []
    with connection.makefile("rb") as stream:
        while kind != b"Z":
            kind, length = struct.unpack("!cI", receive(stream, 5))
            body = receive(stream, length - 4)
            if kind == b"E":
                raise ConnectionError(body.replace(b"\0", b" ").decode(errors="replace"))
            if kind == b"R" and any(body):
                raise ConnectionError("the server requires authentication, which this example does not implement")
            if kind == b"D":
                size = int.from_bytes(body[2:6], "big", signed=True)
                rows.append(None if size < 0 else body[6 : 6 + size].decode())
    return rows


def receive(stream: BinaryIO, size: int) -> bytes:
    data = stream.read(size)
    if len(data) < size:
        raise ConnectionError("the server closed the connection")
    return data


if __name__ == "__main__":
    run(None, store=FencedStore)  # Without a lock, Fencepost chooses the tokens.
