"""A queue of jobs in PostgreSQL (https://www.postgresql.org/docs/current/sql-select.html, FOR UPDATE SKIP LOCKED): who works on a
job holds its row in an open transaction. The fence is a sequence, drawn under the row's lock.

With the parameter `flag = true` it makes a common mistake: it marks the row as taken and commits, so that the mark outlives its worker."""

import struct

from fencepost_worker import Held, Lock, run
from wire import Wire

# One transaction. Its lock lasts until others can see the tables: of two that make them at once one fails.
TABLES = """SELECT pg_advisory_xact_lock(1); CREATE TABLE IF NOT EXISTS job (name text PRIMARY KEY, taken bool DEFAULT false);
CREATE SEQUENCE IF NOT EXISTS job_fence"""
TAKE = """WITH mine AS MATERIALIZED (SELECT name FROM job WHERE name = '{}' AND NOT taken FOR UPDATE SKIP LOCKED)
SELECT nextval('job_fence') FROM mine"""
MARK = "UPDATE job SET taken = {} WHERE name = '{}'"


def answer(wire):
    """All up to `ready for query`: the last row's first value, or an error."""
    value = None
    while True:
        kind, size = struct.unpack("!cI", wire.exactly(5))
        body = wire.exactly(size - 4)
        if kind == b"Z":
            return value
        if kind == b"E":
            value = RuntimeError(body.replace(b"\0", b" ").decode(errors="replace"))
        elif kind == b"D" and not isinstance(value, Exception):
            value = body[6:].decode()


def query(wire, sql):
    body = sql.encode() + b"\0"
    return wire.ask(b"Q" + struct.pack("!I", len(body) + 4) + body)


class Job(Lock):
    """Each job that it works on is a transaction, and so a connection, of its own."""

    promises = {"fence": True}

    def __init__(self, setup):
        super().__init__(setup)
        self.spare = []
        self.flag = setup.params.get("flag", False)

    def connect(self):
        wire = Wire(self.setup, answer, lambda reason: None)
        hello = struct.pack("!I", 196608) + b"user\0postgres\0database\0postgres\0\0"
        wire.ask(struct.pack("!I", len(hello) + 4) + hello)
        query(wire, TABLES)
        return wire

    def acquire(self, ask):
        self.spare = [wire for wire in self.spare if not wire.ended]
        wire = self.spare.pop() if self.spare else self.connect()
        wire.closed = ask.lose  # The end of this connection ends no other job.
        try:
            query(wire, f"INSERT INTO job VALUES ('{ask.key}') ON CONFLICT DO NOTHING")
            query(wire, "BEGIN")
            fence = query(wire, TAKE.format(ask.key))
            if fence is None:
                query(wire, "ROLLBACK")
                self.spare.append(wire)
                return None
            if self.flag:
                query(wire, MARK.format(True, ask.key) + "; COMMIT")
        except Exception:
            wire.close()
            raise
        return Held(f"job-{fence}", int(fence), handle=[wire])

    def release(self, held):
        if not held.handle or held.handle[0].ended:
            return False  # it was released before, or ended with its connection
        wire = held.handle.pop()
        try:
            query(wire, MARK.format(False, held.key) if self.flag else "COMMIT")
        except Exception:
            wire.close()
            raise
        self.spare.append(wire)
        return True


if __name__ == "__main__":
    run(Job)
