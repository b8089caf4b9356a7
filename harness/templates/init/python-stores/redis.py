"""A fenced store in Redis or Valkey. Each hash remembers the highest token that has read or written it.

To test your own store, call it in read and write, and connect it to `self.setup.store_address()`.
fencepost_worker/store.py documents these methods.
"""

from __future__ import annotations

import socket

from fencepost_worker import Held, NoEffect, Rejected, Store, run

# The guard accepts an equal token, because a holder may write more than once. It compares the tokens as text, by length
# and then by digits, because Lua's numbers are inexact above 2^53. The hash must never expire or be evicted.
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
    def read(self, held: Held) -> str | None:
        response = self.evaluate(READ, f"ledger:{held.key}", f"{held.fence:d}")
        if response == "rejected":
            raise Rejected
        return response or None

    def write(self, held: Held, value: int) -> None:
        if self.evaluate(WRITE, f"ledger:{held.key}", f"{held.fence:d}", str(value)) == "rejected":
            raise Rejected

    # The rest is a minimal client, so that this example needs no package. Replace it with your driver, such as redis-py.

    def evaluate(self, script: str, key: str, *arguments: str) -> str:
        """Runs a script that returns one line of text, on a new connection."""
        words = ["EVAL", script, "1", key, *arguments]
        request = f"*{len(words)}\r\n" + "".join(f"${len(word.encode())}\r\n{word}\r\n" for word in words)
        try:
            connection = socket.create_connection(self.setup.store_address(), self.setup.timeout)
        except OSError as error:
            raise NoEffect(f"connect: {error}") from error
        with connection, connection.makefile() as responses:
            connection.sendall(request.encode())
            header = responses.readline()
            line = responses.readline() if header.startswith("$") else ""
        if not line.endswith("\n"):
            raise ConnectionError(header.strip() or "the server closed the connection")
        return line.strip()


if __name__ == "__main__":
    run(None, store=FencedStore)  # Without a lock, Fencepost chooses the tokens.
