"""Model-written locks on one Redis server: a correct one, and variants with one bug each."""

import secrets
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field
from threading import Event, Thread
from time import monotonic, sleep
from typing import Any, ClassVar

from fencepost_worker import Acquire, Held, Lock, Setup, run
from redis import Redis, RedisError
from redis.backoff import NoBackoff
from redis.retry import Retry

NO_RETRY = Retry(NoBackoff(), 0)
IF_OWNER = "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end "
RENEW = IF_OWNER + "return redis.call('PEXPIRE', KEYS[1], ARGV[2])"
RELEASE = IF_OWNER + "return redis.call('DEL', KEYS[1])"


def millis(ttl: float | None) -> int:
    assert ttl is not None, "Redis locks have a lease"
    return round(ttl * 1000)


class Correct(Lock):
    """SET NX PX with a random token. Renewal and release compare the token in a script."""

    promises: ClassVar[Mapping[str, Any]] = {"fence": False}

    def __init__(self, setup: Setup) -> None:
        host, port = setup.address()
        self.redis = Redis(host, port, socket_timeout=setup.timeout, retry=NO_RETRY, decode_responses=True)

    def acquire(self, ask: Acquire) -> Held | None:
        token = secrets.token_hex(8)
        return Held(token, ttl=ask.ttl) if self.take(ask.key, token, millis(ask.ttl)) else None

    def take(self, key: str, token: str, ttl_ms: int) -> bool:
        return bool(self.redis.set(key, token, nx=True, px=ttl_ms))

    def renew(self, held: Held) -> bool:
        return bool(self.redis.eval(RENEW, 1, held.key, held.owner, millis(held.ttl)))

    def release(self, held: Held) -> bool | None:
        return bool(self.redis.eval(RELEASE, 1, held.key, held.owner))


class SeparateExpire(Correct):
    def take(self, key: str, token: str, ttl_ms: int) -> bool:
        if not self.redis.setnx(key, token):
            return False
        self.redis.pexpire(key, ttl_ms)
        return True


class GetThenSet(Correct):
    def take(self, key: str, token: str, ttl_ms: int) -> bool:
        return self.redis.get(key) is None and bool(self.redis.set(key, token, px=ttl_ms))


class ErrorAsGrant(Correct):
    def take(self, key: str, token: str, ttl_ms: int) -> bool:
        try:
            if not super().take(key, token, ttl_ms):
                return False
        except RedisError as error:
            print(f"could not lock {key}: {error}")
        return True


class LeaseFromResponse(Correct):
    def acquire(self, ask: Acquire) -> Held | None:
        held = super().acquire(ask)
        ask.stamp()
        return held


class UncheckedDelete(Correct):
    def release(self, held: Held) -> None:
        self.redis.delete(held.key)


class GetThenDelete(Correct):
    def release(self, held: Held) -> bool:
        return self.redis.get(held.key) == held.owner and bool(self.redis.delete(held.key))


class WatchWithoutMulti(Correct):
    def release(self, held: Held) -> bool:
        with self.redis.pipeline() as pipeline:
            pipeline.watch(held.key)  # type: ignore[no-untyped-call]
            token: object = pipeline.get(held.key)
            if token != held.owner:
                return False
            pipeline.delete(held.key)
            pipeline.execute()
            return True


class UncheckedRenew(Correct):
    def renew(self, held: Held) -> bool:
        return bool(self.redis.pexpire(held.key, millis(held.ttl)))


class RevivingRenew(Correct):
    SCRIPT = """local owner = redis.call('GET', KEYS[1])
        if owner and owner ~= ARGV[1] then return 0 end
        redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2]) return 1"""

    def renew(self, held: Held) -> bool:
        return bool(self.redis.eval(self.SCRIPT, 1, held.key, held.owner, millis(held.ttl)))


class MissedWakeUp(Correct):
    """Waits for a release message or the holder's expiry, and does not try again after it subscribes."""

    SCRIPT = IF_OWNER + "redis.call('PUBLISH', KEYS[1], 'released') return redis.call('DEL', KEYS[1])"

    def acquire(self, ask: Acquire) -> Held | None:
        held = super().acquire(ask)
        if held or not ask.wait:
            return held
        until = monotonic() + min(ask.wait, self.redis.pttl(ask.key) / 1000)
        with self.redis.pubsub() as messages:
            messages.subscribe(ask.key)
            while (left := until - monotonic()) > 0:
                if messages.get_message(ignore_subscribe_messages=True, timeout=left):
                    break
        ask.stamp()
        return super().acquire(ask)

    def release(self, held: Held) -> bool:
        return bool(self.redis.eval(self.SCRIPT, 1, held.key, held.owner))


class CountedTwice(Correct):
    """Counts the holds of each token in a hash, as re-entrant locks do, and resends a failed acquire."""

    TAKE = """if redis.call('EXISTS', KEYS[1]) == 1 and redis.call('HEXISTS', KEYS[1], ARGV[1]) == 0 then return 0 end
        redis.call('HINCRBY', KEYS[1], ARGV[1], 1) return redis.call('PEXPIRE', KEYS[1], ARGV[2])"""
    IF_HOLDER = "if redis.call('HEXISTS', KEYS[1], ARGV[1]) == 0 then return 0 end "
    RENEW = IF_HOLDER + "return redis.call('PEXPIRE', KEYS[1], ARGV[2])"
    RELEASE = (
        IF_HOLDER + "if redis.call('HINCRBY', KEYS[1], ARGV[1], -1) == 0 then redis.call('DEL', KEYS[1]) end return 1"
    )

    def take(self, key: str, token: str, ttl_ms: int) -> bool:
        try:
            return bool(self.redis.eval(self.TAKE, 1, key, token, ttl_ms))
        except RedisError:
            return bool(self.redis.eval(self.TAKE, 1, key, token, ttl_ms))

    def renew(self, held: Held) -> bool:
        return bool(self.redis.eval(self.RENEW, 1, held.key, held.owner, millis(held.ttl)))

    def release(self, held: Held) -> bool:
        return bool(self.redis.eval(self.RELEASE, 1, held.key, held.owner))


class CorrectScripts(Correct):
    """Calls its release script by its digest, and loads it whenever the server does not know it."""

    def release(self, held: Held) -> bool:
        return bool(self.redis.register_script(RELEASE)([held.key], [held.owner]))


class ScriptLoadedOnce(Correct):
    digest = ""

    def release(self, held: Held) -> bool:
        self.digest = self.digest or self.redis.script_load(RELEASE)
        return bool(self.redis.evalsha(self.digest, 1, held.key, held.owner))


class TokenPerClient(Correct):
    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        self.token = secrets.token_hex(8)

    def take(self, key: str, token: str, ttl_ms: int) -> bool:
        return super().take(key, self.token, ttl_ms)

    def renew(self, held: Held) -> bool:
        return bool(self.redis.eval(RENEW, 1, held.key, self.token, millis(held.ttl)))

    def release(self, held: Held) -> bool:
        return bool(self.redis.eval(RELEASE, 1, held.key, self.token))


class RenewalExtendsNothing(Correct):
    """Renews with the command of an acquire, whose NX leaves an existing key as it is."""

    SCRIPT = IF_OWNER + "redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) return 1"

    def renew(self, held: Held) -> bool:
        return bool(self.redis.eval(self.SCRIPT, 1, held.key, held.owner, millis(held.ttl)))


class CorrectFenced(Correct):
    """Draws a fencing token from a counter, in the script that takes the lock."""

    promises: ClassVar[Mapping[str, Any]] = {}
    TAKE = """if not redis.call('SET', KEYS[1], ARGV[1], 'NX', 'PX', ARGV[2]) then return 0 end
        return redis.call('INCR', KEYS[2])"""

    def acquire(self, ask: Acquire) -> Held | None:
        token = secrets.token_hex(8)
        fence = int(self.redis.eval(self.TAKE, 2, ask.key, self.counter(ask.key, token), token, millis(ask.ttl)))
        return Held(token, fence=fence, ttl=ask.ttl) if fence else None

    def counter(self, key: str, token: str) -> str:
        return f"{key}:fence"


class ConstantFence(CorrectFenced):
    def counter(self, key: str, token: str) -> str:
        return f"{key}:{token}:fence"


@dataclass
class Lease:
    """What a watchdog knows about its grant."""

    deadline: float
    is_refused: bool = False
    released: Event = field(default_factory=Event)


class CorrectWatchdog(Correct):
    """Waits and renews by itself. It gives up a lock at its own deadline, or when a renewal is refused."""

    promises: ClassVar[Mapping[str, Any]] = {"self_renewing": True, "fence": False}
    TRUSTED_SHARE = 0.9

    def acquire(self, ask: Acquire) -> Held | None:
        until, ttl = monotonic() + ask.wait, millis(ask.ttl) / 1000
        while True:
            ask.stamp()
            sent = monotonic()
            if held := super().acquire(ask):
                break
            if monotonic() >= until:
                return None
            sleep(0.02)

        held.handle = Lease(sent + ttl * self.TRUSTED_SHARE)
        Thread(target=self.keep_renewing, args=(ask.key, held, ttl), daemon=True).start()
        return held

    def keep_renewing(self, key: str, held: Held, ttl: float) -> None:
        lease: Lease = held.handle
        while not lease.released.wait(ttl / 4) and self.is_held(held):
            sent = monotonic()
            try:
                is_renewed = self.redis.eval(RENEW, 1, key, held.owner, millis(ttl))
            except RedisError:
                continue

            if not is_renewed:
                lease.is_refused = True
                return
            if self.is_held(held):
                lease.deadline = sent + ttl * self.TRUSTED_SHARE

    def is_held(self, held: Held) -> bool:
        lease: Lease = held.handle
        return not lease.is_refused and monotonic() < lease.deadline

    def release(self, held: Held) -> bool | None:
        held.handle.released.set()
        return super().release(held)


class NoDeadline(CorrectWatchdog):
    def is_held(self, held: Held) -> bool:
        return not held.handle.is_refused


class LossNotReported(CorrectWatchdog):
    def is_held(self, held: Held) -> bool:
        return True


CLIENTS: dict[str, type[Lock]] = {
    "correct": Correct,
    "separate-expire": SeparateExpire,
    "get-then-set": GetThenSet,
    "error-as-grant": ErrorAsGrant,
    "lease-from-response": LeaseFromResponse,
    "unchecked-delete": UncheckedDelete,
    "get-then-delete": GetThenDelete,
    "watch-without-multi": WatchWithoutMulti,
    "unchecked-renew": UncheckedRenew,
    "reviving-renew": RevivingRenew,
    "missed-wake-up": MissedWakeUp,
    "counted-twice": CountedTwice,
    "correct-scripts": CorrectScripts,
    "script-loaded-once": ScriptLoadedOnce,
    "token-per-client": TokenPerClient,
    "renewal-extends-nothing": RenewalExtendsNothing,
    "correct-fenced": CorrectFenced,
    "constant-fence": ConstantFence,
    "correct-watchdog": CorrectWatchdog,
    "no-deadline": NoDeadline,
    "loss-not-reported": LossNotReported,
}

if __name__ == "__main__":
    run(CLIENTS[sys.argv[1]])
