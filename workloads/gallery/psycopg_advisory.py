"""PostgreSQL's advisory locks through psycopg: no lease, the lock ends with its session; no fence."""

import uuid
import zlib

import psycopg
from fencepost_worker import Held, Lock, NoEffect, run


class Advisory(Lock):
    name = f"psycopg {psycopg.__version__}, pg_try_advisory_lock"
    promises = {"fence": False}

    def __init__(self, setup):
        (host, port), self.session = setup.address(), None
        user, name = setup.params.get("user", "postgres"), setup.params.get("dbname", "postgres")
        self.where = f"host={host} port={port} user={user} dbname={name} connect_timeout=2"

    def ask(self, query, key):
        if self.session is None or self.session.closed:
            try:
                self.session = psycopg.connect(self.where, autocommit=True)
            except psycopg.OperationalError as e:
                raise NoEffect(str(e)) from e
        try:
            return self.session.execute(f"select {query}(%s)", (zlib.crc32(key.encode()),)).fetchone()[0]
        except psycopg.Error:
            self.session.close()  # The session may hold a lock that nobody would release.
            raise

    def acquire(self, ask):
        return Held(uuid.uuid4().hex) if self.ask("pg_try_advisory_lock", ask.key) else None

    def release(self, held):
        return self.ask("pg_advisory_unlock", held.key)


run(Advisory)
