"""A fenced store in Redis or Valkey, on redis-py. Each hash remembers the highest token that has read or written it.

A restart or a failover of Redis can lose the fence, and the store then accepts an old holder's write.

- To survive a restart, run Redis with `appendonly yes` and `appendfsync always`. The defaults lose recent writes.
- Replication is asynchronous, so a promoted replica may lack the fence. WAIT or WAITAOF for every replica after each
  script makes that less likely, but does not rule it out. If the fence must survive a failover, keep the data in a store
  with synchronous replication.
- The hash must never expire or be evicted, so set `maxmemory-policy noeviction`.

To test your own store, call it in read and write, and connect it to `self.setup.store_address()`.
fencepost_worker/store.py documents these methods.
"""

from __future__ import annotations

from fencepost_worker import Held, Rejected, Setup, Store, run
from redis import Redis
from redis.backoff import NoBackoff
from redis.retry import Retry

# The guard accepts an equal token, because a holder may write more than once. It compares the tokens as text, by length
# and then by digits, because Lua's numbers are inexact above 2^53.
GUARD = """
local fence, token = redis.call('HGET', KEYS[1], 'fence') or '0', ARGV[1]
if #token < #fence or (#token == #fence and token < fence) then return 'rejected' end
redis.call('HSET', KEYS[1], 'fence', token)
"""
# Each operation is one script, so that no other client can act between its check and its change.
# The read raises the fence too. Otherwise, an old holder could still write between this read and its write.
READ = GUARD + "return redis.call('HGET', KEYS[1], 'value') or ''"
WRITE = GUARD + "redis.call('HSET', KEYS[1], 'value', ARGV[2]) return 'written'"


class FencedStore(Store):
    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        host, port = setup.store_address()
        self.redis = Redis(
            host,
            port,
            password=setup.store_params.get("password"),
            socket_connect_timeout=setup.timeout,
            socket_timeout=setup.timeout,
            # After a retry, the first attempt could still arrive, and overwrite a later write of the same holder.
            retry=Retry(NoBackoff(), retries=0),
            decode_responses=True,
        )

    def read(self, held: Held) -> str | None:
        response: str = self.redis.eval(READ, 1, f"ledger:{held.key}", f"{held.fence:d}")
        if response == "rejected":
            raise Rejected
        return response or None

    def write(self, held: Held, value: int) -> None:
        if self.redis.eval(WRITE, 1, f"ledger:{held.key}", f"{held.fence:d}", value) == "rejected":
            raise Rejected


if __name__ == "__main__":
    run(None, store=FencedStore)  # Without a lock, Fencepost chooses the tokens.
