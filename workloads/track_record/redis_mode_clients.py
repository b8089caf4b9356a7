"""Model-written re-entrant locks, read-write locks and semaphores on Redis. Each has a variant with one bug."""

import secrets
import sys
from collections import Counter

from fencepost_worker import Acquire, Held, Lock, Setup, run

from redis_clients import IF_OWNER, Correct, millis


class CorrectReentrant(Lock):
    """Each acquire states its lease, which is not renewed. The client counts its holds."""

    promises = {"reentrant": True, "fence": False}  # noqa: RUF012
    EXTEND = IF_OWNER + "redis.call('PEXPIRE', KEYS[1], ARGV[2], 'GT') return 1"

    def __init__(self, setup: Setup) -> None:
        self.plain = Correct(setup)
        self.tokens: dict[str, str] = {}
        self.holds: Counter[str] = Counter()

    def acquire(self, ask: Acquire) -> Held | None:
        token = self.tokens.get(ask.key)
        if token and self.plain.redis.eval(self.EXTEND, 1, ask.key, token, millis(ask.ttl)):
            held: Held | None = Held(token, ttl=ask.ttl)
        else:
            held = self.plain.acquire(ask)
        if held:
            self.tokens[ask.key] = held.owner
            self.holds[held.owner] += 1
        return held

    def release(self, held: Held) -> bool | None:
        self.holds[held.owner] -= 1
        if self.holds[held.owner] > 0:
            return None
        del self.holds[held.owner]
        if self.tokens.get(held.key) == held.owner:
            del self.tokens[held.key]
        return self.plain.release(held)


class ReentryShortensLease(CorrectReentrant):
    EXTEND = IF_OWNER + "return redis.call('PEXPIRE', KEYS[1], ARGV[2])"


class HolderSet(Correct):
    """The holders are a sorted set, scored by their expiry on the server's clock. A member starts with its mode."""

    PRUNE = """local time = redis.call('TIME')
        local now = time[1] * 1000 + math.floor(time[2] / 1000)
        redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', now)
        local holders = redis.call('ZRANGE', KEYS[1], 0, -1) """
    JOIN = "redis.call('ZADD', KEYS[1], now + ARGV[2], ARGV[1]) return 1"
    IF_HOLDER = "if not redis.call('ZSCORE', KEYS[1], ARGV[1]) then return 0 end "
    LEAVE = "return redis.call('ZREM', KEYS[1], ARGV[1])"

    def call(self, script: str, key: str, member: str, ttl: float | None) -> bool:
        return bool(self.redis.eval(self.PRUNE + script, 1, key, member, millis(ttl)))

    def is_full(self, ask: Acquire) -> str:
        """The condition in Lua under which the holders keep this request out."""
        raise NotImplementedError

    def acquire(self, ask: Acquire) -> Held | None:
        member = f"{ask.mode}:{secrets.token_hex(8)}"
        script = f"if {self.is_full(ask)} then return 0 end {self.JOIN}"
        return Held(member, ttl=ask.ttl) if self.call(script, ask.key, member, ask.ttl) else None

    def renew(self, held: Held) -> bool:
        return self.call(self.IF_HOLDER + self.JOIN, held.key, held.owner, held.ttl)

    def release(self, held: Held) -> bool:
        return self.call(self.LEAVE, held.key, held.owner, held.ttl)


class CorrectReadWrite(HolderSet):
    promises = {"shared": True, "fence": False}  # noqa: RUF012

    def is_full(self, ask: Acquire) -> str:
        return "#holders > 0 and holders[1]:find('^exclusive')" if ask.mode == "shared" else "#holders > 0"


class RenewsEveryReader(CorrectReadWrite):
    EXTEND_ALL = "for _, holder in ipairs(holders) do redis.call('ZADD', KEYS[1], now + ARGV[2], holder) end return 1"

    def renew(self, held: Held) -> bool:
        return self.call(self.IF_HOLDER + self.EXTEND_ALL, held.key, held.owner, held.ttl)


class CorrectSemaphore(HolderSet):
    promises = {"semaphore": True, "fence": False}  # noqa: RUF012

    def is_full(self, ask: Acquire) -> str:
        return f"#holders >= {ask.permits}"


class CountThenJoin(CorrectSemaphore):
    def acquire(self, ask: Acquire) -> Held | None:
        if ask.mode != "semaphore":
            return super().acquire(ask)
        member = f"{ask.mode}:{secrets.token_hex(8)}"
        if self.call(f"return {self.is_full(ask)}", ask.key, member, ask.ttl):
            return None
        self.call(self.JOIN, ask.key, member, ask.ttl)
        return Held(member, ttl=ask.ttl)


CLIENTS: dict[str, type[Lock]] = {
    "correct-reentrant": CorrectReentrant,
    "reentry-shortens-lease": ReentryShortensLease,
    "correct-read-write": CorrectReadWrite,
    "renews-every-reader": RenewsEveryReader,
    "correct-semaphore": CorrectSemaphore,
    "count-then-join": CountThenJoin,
}

if __name__ == "__main__":
    run(CLIENTS[sys.argv[1]])
