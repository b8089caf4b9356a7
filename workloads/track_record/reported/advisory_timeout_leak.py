"""A model of DistributedLock's PostgreSQL lock on a long-lived connection. PostgreSQL can grant an advisory lock and
still report a lock timeout, so a client that does not unlock after a timeout keeps the lock without knowing."""

import math
import sys
from uuid import uuid4

import psycopg
from fencepost_worker import Acquire, Held, Lock, Setup, run


class Advisory(Lock):
    promises = {"fence": False}  # noqa: RUF012

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        self.connections: dict[str, psycopg.Connection] = {}
        self.owners: dict[str, str] = {}

    def query(self, key: str, statement: str, argument: str) -> bool:
        if key not in self.connections or self.connections[key].closed:
            host, port = self.setup.address()
            limits = f"connect_timeout={math.ceil(self.setup.timeout)} tcp_user_timeout={self.setup.timeout * 1e3:.0f}"
            self.connections[key] = psycopg.connect(limits, host=host, port=port, user="postgres", autocommit=True)
        try:
            return self.connections[key].execute(statement, [argument]).fetchone() == (True,)
        except psycopg.Error as error:
            if not isinstance(error, psycopg.errors.LockNotAvailable):
                self.connections[key].close()
            raise

    def unlock(self, key: str) -> bool:
        return self.query(key, "SELECT pg_advisory_unlock(hashtextextended(%s, 0))", key)

    def acquire(self, ask: Acquire) -> Held | None:
        if ask.key in self.owners:
            return None
        self.query(ask.key, "SELECT set_config('lock_timeout', %s, false)", str(max(1, math.ceil(ask.wait * 1000))))
        try:
            self.query(ask.key, "SELECT pg_advisory_lock(hashtextextended(%s, 0))", ask.key)
        except psycopg.errors.LockNotAvailable:
            if sys.argv[1] == "fixed":
                self.unlock(ask.key)
            return None
        self.owners[ask.key] = uuid4().hex
        return Held(self.owners[ask.key])

    def release(self, held: Held) -> bool:
        if self.owners.get(held.key) != held.owner:
            return False
        del self.owners[held.key]
        return self.unlock(held.key)


if __name__ == "__main__":
    run(Advisory)
