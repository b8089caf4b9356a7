"""GET_LOCK of MariaDB (https://mariadb.com/docs/server/reference/sql-functions/secondary-functions/miscellaneous-functions/get_lock):
a lock of the session, which ends with its connection. The fence is a row that is counted up under the lock: a SEQUENCE is not
synced when a number is drawn, and after a crash it gives out some of them again (seen with 10.11, `nodes-kill`)."""

import struct

from fencepost_worker import Held, Lock, run
from wire import Wire

# Protocol 4.1, authentication by plugin (https://mariadb.com/docs/server/reference/clientserver-protocol).
CAPABILITIES = 0x200 | 0x8000 | 0x80000


def packet(wire):
    head = wire.exactly(4)
    return wire.exactly(int.from_bytes(head[:3], "little"))


def last_id(ok):
    """The second number of an OK packet."""
    sizes = {0xFC: 2, 0xFD: 3, 0xFE: 8}
    at, number = 1, 0
    for _ in range(2):
        size = sizes.get(ok[at], 0)
        number = int.from_bytes(ok[at + 1 : at + 1 + size], "little") if size else ok[at]
        at += 1 + size
    return number


def answer(wire):
    """A packet as it is, or the one value of a result's one row."""
    first = packet(wire)
    if first != b"\x01":
        return first
    while packet(wire)[0] != 0xFE:  # the column
        pass
    row = packet(wire)
    while packet(wire)[0] != 0xFE:  # there is no other row
        pass
    return None if row[0] == 0xFB else row[1:].decode()


class MariaDb(Lock):
    promises = {"fence": True}
    wire = None

    def connect(self):
        wire = Wire(self.setup, answer, self.gone)
        wire.ask(b"")  # its greeting
        hello = struct.pack("<IIB23x", CAPABILITIES, 1 << 24, 45) + b"fencepost\0\0mysql_native_password\0"
        said = wire.ask(len(hello).to_bytes(3, "little") + b"\1" + hello)
        if said[0] == 0xFE:  # asks once more for the password, which is none
            said = wire.ask(b"\0\0\0\3")
        if said[0] != 0:
            raise ConnectionError(said[9:].decode(errors="replace"))
        self.wire = wire
        return wire

    def gone(self, reason):
        self.wire = None
        self.setup.lose(reason)

    def query(self, wire, sql):
        body = b"\3" + sql.encode()
        try:
            said = wire.ask(len(body).to_bytes(3, "little") + b"\0" + body)
            if isinstance(said, bytes) and said[0] == 0xFF:
                raise RuntimeError(said[9:].decode(errors="replace"))
        except Exception:
            wire.close()  # The session may hold a lock that nobody would release.
            raise
        return said

    def acquire(self, ask):
        wait = min(ask.wait, self.setup.timeout / 2)
        wire = self.wire or self.connect()
        granted = self.query(wire, f"SELECT GET_LOCK('{ask.key}', {wait:.3f})")
        if granted == "0":
            return None
        if granted != "1":
            wire.close()
            raise RuntimeError("GET_LOCK returned NULL, which is an error and not a timeout")
        counted = self.query(wire, f"INSERT INTO fencepost.fence VALUES ('{ask.key}', LAST_INSERT_ID(1)) "
                                   "ON DUPLICATE KEY UPDATE n = LAST_INSERT_ID(n + 1)")
        fence = last_id(counted)
        return Held(f"{ask.key}-{fence}", fence, handle=wire)

    def release(self, held):
        if held.handle is not self.wire:
            return False  # it ended with its connection
        return self.query(held.handle, f"SELECT RELEASE_LOCK('{held.key}')") == "1"


if __name__ == "__main__":
    run(MariaDb)
