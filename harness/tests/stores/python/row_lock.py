"""A correct store in PostgreSQL, whose read and write both hold a row lock across several requests."""

import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[4] / "workloads/kits/python"))

import psycopg
from fencepost_worker import Rejected, Store, run


class RowLocked(Store):
    def update(self, held, value):
        host, port = self.setup.store_address()
        with psycopg.connect(host=host, port=port, user="postgres", autocommit=True) as db:
            db.execute("CREATE TABLE IF NOT EXISTS ledger (name text PRIMARY KEY, value bigint, fence bigint)")
            db.execute("INSERT INTO ledger VALUES (%s, NULL, 0) ON CONFLICT DO NOTHING", [held.key])
            with db.transaction():
                old, fence = db.execute("SELECT value, fence FROM ledger WHERE name = %s FOR UPDATE", [held.key]).fetchone()
                if fence > held.fence:
                    raise Rejected
                db.execute("UPDATE ledger SET value = %s, fence = %s WHERE name = %s", [value or old, held.fence, held.key])
        return old

    def read(self, held):
        return self.update(held, None)

    def write(self, held, value):
        self.update(held, value)


run(None, store=RowLocked)
