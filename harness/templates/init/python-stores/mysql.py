"""A fenced store in MySQL or MariaDB. Each row remembers the highest token that has read or written it.

To test your own store, call it in read and write. Connect it to `self.setup.store_address()` as the user `fencepost`, to
the database `fencepost`, without a password. fencepost_worker/store.py documents these methods.
"""

from __future__ import annotations

import socket
import struct
from typing import BinaryIO, NamedTuple

from fencepost_worker import Held, NoEffect, Rejected, Setup, Store, run

SCHEMA = """CREATE TABLE IF NOT EXISTS ledger (
    name VARBINARY(255) PRIMARY KEY, value BIGINT, fence BIGINT NOT NULL, writes BIGINT NOT NULL DEFAULT 0)"""


class FencedStore(Store):
    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        self.database = Database(setup)

    def read(self, held: Held) -> str | None:
        # The read raises the fence first. Otherwise, an old holder could still write between this read and its write.
        sql = """INSERT INTO ledger (name, fence) VALUES (%(name)s, %(token)s)
            ON DUPLICATE KEY UPDATE fence = GREATEST(fence, %(token)s)"""
        self.database.query(sql, name=held.key, token=held.fence)

        sql = "SELECT value FROM ledger WHERE name = %(name)s AND fence <= %(token)s"
        rows = self.database.query(sql, name=held.key, token=held.fence).rows
        if not rows:
            raise Rejected
        return rows[0]

    def write(self, held: Held, value: int) -> None:
        # One statement checks and writes. It accepts an equal token, because a holder may write more than once.
        # MySQL counts only the rows that changed. Without `writes`, a repeated write would look like a rejected one.
        sql = """UPDATE ledger SET value = %(value)s, fence = %(token)s, writes = writes + 1
            WHERE name = %(name)s AND fence <= %(token)s"""
        if not self.database.query(sql, name=held.key, token=held.fence, value=value).has_changed:
            raise Rejected


# The rest is a minimal client, so that this example needs no package. Replace it with your driver, such as PyMySQL.

# A default database, protocol 4.1, and authentication by plugin.
CAPABILITIES = 0x8 | 0x200 | 0x8000 | 0x80000
LOGIN = struct.pack("<IIB23x", CAPABILITIES, 1 << 24, 45) + b"fencepost\0\0fencepost\0mysql_native_password\0"
OK, NULL, END, ERROR = 0x00, 0xFB, 0xFE, 0xFF


class Result(NamedTuple):
    rows: list[str | None]
    has_changed: bool


class Database:
    def __init__(self, setup: Setup) -> None:
        self.setup = setup
        self.connection: socket.socket | None = None

    def query(self, sql: str, **values: str | int | None) -> Result:
        """Returns the first column of each row. After an error, the next query opens a new connection."""
        connection, self.connection = self.connection or self.connect(), None
        result = execute(connection, sql % {name: quote(value) for name, value in values.items()})
        self.connection = connection
        return result

    def connect(self) -> socket.socket:
        try:
            connection = socket.create_connection(self.setup.store_address(), self.setup.timeout)
            with connection.makefile("rb") as stream:
                receive(stream)  # The server's greeting.
                send(connection, 1, LOGIN)
                if receive(stream)[0] == END:  # The server requests the password for another plugin.
                    send(connection, 3, b"")
                    receive(stream)
            execute(connection, SCHEMA)
        except OSError as error:
            raise NoEffect(f"connect: {error}") from error
        return connection


def quote(value: str | int | None) -> str:
    if isinstance(value, str):
        return "'" + value.replace("\\", "\\\\").replace("'", "''") + "'"
    return "NULL" if value is None else str(value)


def execute(connection: socket.socket, sql: str) -> Result:
    send(connection, 0, b"\3" + sql.encode())
    with connection.makefile("rb") as stream:
        first = receive(stream)
        if first[0] == OK:
            return Result([], has_changed=first[1] != 0)

        while receive(stream)[0] != END:  # The descriptions of the columns.
            pass
        rows = []
        while (row := receive(stream))[0] != END:
            rows.append(None if row[0] == NULL else row[1 : 1 + row[0]].decode())  # Enough for up to 250 bytes.
        return Result(rows, has_changed=False)


def send(connection: socket.socket, sequence: int, body: bytes) -> None:
    connection.sendall(len(body).to_bytes(3, "little") + bytes([sequence]) + body)


def receive(stream: BinaryIO) -> bytes:
    length = int.from_bytes(stream.read(4)[:3], "little")
    packet = stream.read(length)
    if not packet or len(packet) < length:
        raise ConnectionError("the server closed the connection")
    if packet[0] == ERROR:
        raise ConnectionError(packet[3:].decode(errors="replace"))
    return packet


if __name__ == "__main__":
    run(None, store=FencedStore)  # Without a lock, Fencepost chooses the tokens.
