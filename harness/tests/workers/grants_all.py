"""A lock that grants every request. Its tokens rise, so only its double grants can fail a run."""

import secrets
import time

from fencepost_worker import Acquire, Held, Lock, run


class GrantsAll(Lock):
    def acquire(self, ask: Acquire) -> Held:
        return Held(secrets.token_hex(8), time.monotonic_ns() // 1000, ask.ttl)

    def renew(self, held: Held) -> bool:
        return True

    def release(self, held: Held) -> None:
        return None


run(GrantsAll)
