"""Locks for the tests of `fencepost test`. The argument names one: a correct lock, or its bug."""

from __future__ import annotations

import fcntl
import os
import secrets
import signal
import socket
import sys
import threading
from contextlib import suppress
from time import monotonic
from typing import ClassVar

from fencepost_worker import Acquire, CallbackLock, Held, Lock, NoEffect, run

BUG = sys.argv[1]
IF_OWNER = "if redis.call('get',KEYS[1])==ARGV[1] then return redis.call({}) end return 0"


def is_first_time():
    """Whether no process in this folder has asked before."""
    with suppress(FileExistsError), open("has-happened", "x"):
        return True
    return False


class Redis(Lock):
    def __init__(self, setup):
        super().__init__(setup)
        self.local = threading.local()
        self.has_failed = False
        self.last = None

    def call(self, *words):
        """Sends one command on this thread's connection, and returns the response or None."""
        if getattr(self.local, "stream", None) is None:
            self.local.stream = socket.create_connection(self.setup.address(), self.setup.timeout).makefile("rwb")
        stream, self.local.stream = self.local.stream, None
        stream.write((f"*{len(words)}\r\n" + "".join(f"${len(str(w))}\r\n{w}\r\n" for w in words)).encode())
        stream.flush()
        line = stream.readline().decode().strip()
        if line.startswith("-") and BUG == "error-reply-is-success":
            line = "+OK"
        if not line or line.startswith("-"):
            raise ConnectionError(line)
        if line.startswith("$") and line != "$-1":
            line = "+" + stream.readline().decode().strip()
        self.local.stream = stream
        return None if line in ("$-1", ":0") else line[1:]

    def value(self, owner):
        if BUG == "owner-per-client":
            return f"{os.getpid()}-{id(self)}"
        if BUG == "one-owner-for-all-names":
            return self.last
        return os.getpid() if BUG == "owner-per-process" else owner

    def lease_ms(self, requested):
        if BUG == "lingers":
            return round(requested * 12000)
        return round((self.setup.ttl if BUG == "lease-from-init" else requested) * 1000)

    def take(self, key, value, ms):
        if BUG == "get-then-set" or "RACY_ACQUIRE" in os.environ:
            return not self.call("GET", key) and self.call("SET", key, value, "PX", ms)
        if BUG == "separate-expire":
            return self.call("SETNX", key, value) and self.call("PEXPIRE", key, ms)
        if BUG == "whole-seconds":
            return self.call("SET", key, value, "NX", "EX", ms // 1000)
        if os.environ.get("CRASHES_ON", "no lock") in key:
            os._exit(9)
        is_due = "GRANTS_ONCE" in os.environ and os.environ["GRANTS_ONCE"] in key
        if is_due and self.call("EXISTS", key) and is_first_time():
            return self.call("SET", key, value, "PX", ms)
        return self.call("SET", key, value, "NX", "PX", ms)

    def acquire(self, ask):
        owner = self.last = secrets.token_hex(8)
        if BUG == "first-call-fails" and not self.has_failed:
            self.has_failed = True
            raise NoEffect("connection timed out")
        if BUG == "slow-try" and ask.wait < 0.05 and self.setup.worker == 2:
            return None
        if "THINKS" in os.environ:
            threading.Event().wait(float(os.environ["THINKS"]))
            ask.stamp()
        if "RIVALS_CONNECT_SLOWLY" in os.environ and self.setup.worker > 0 and not hasattr(self.local, "stream"):
            threading.Event().wait(0.5)
            ask.stamp()
        if "SLOW_WAITS" in os.environ and ask.wait > 2.5:
            threading.Event().wait(ask.wait)
        if BUG == "oversleeps" and self.call("EXISTS", ask.key):
            threading.Event().wait()
        try:
            taken = self.take(ask.key, self.value(owner), self.lease_ms(ask.ttl))
        except OSError:
            if BUG == "cleanup-after-error":
                self.call("DEL", ask.key)
            raise
        if BUG == "holder-crashes" and "probe" not in ask.key:
            self.crash_holder(ask.key, taken)
        if taken and BUG == "separate-token":
            return Held(owner, int(self.call("INCR", f"{ask.key}:token")), ask.ttl)
        return Held(owner, ttl=ask.ttl) if taken else None

    def crash_holder(self, key, taken):
        """The holder's process ends while a rival is in a slow call."""
        if taken:
            self.call("SET", f"{key}:pid", os.getpid())
        elif pid := self.call("GET", f"{key}:pid"):
            threading.Event().wait(0.3)
            os.kill(int(pid), signal.SIGKILL)
            threading.Event().wait(0.5)

    def renew(self, held):
        ms = self.lease_ms(held.ttl)
        if BUG == "unchecked-renewal":
            return bool(self.call("PEXPIRE", held.key, ms))
        if BUG == "get-then-expire":
            return self.call("GET", held.key) == held.owner and bool(self.call("PEXPIRE", held.key, ms))
        try:
            script = IF_OWNER.format("'pexpire',KEYS[1],ARGV[2]")
            return bool(self.call("EVAL", script, 1, held.key, self.value(held.owner), ms))
        except OSError:
            if BUG == "swallowed-renewal-error":
                return True
            if BUG == "frees-before-giving-up":
                self.release(held)
                threading.Event().wait(0.2)
                return False
            raise

    def release(self, held):
        if BUG == "freezes":
            os.kill(os.getpid(), signal.SIGSTOP)
        if BUG == "tells-its-password":
            raise ConnectionError("cannot reach\nredis://app:hunter2pw@db/0")
        if "EXTRA_REQUEST" in os.environ:
            self.call("EXISTS", held.key)
        if BUG == "cannot-release":
            return True
        if BUG == "get-then-delete":
            return self.call("GET", held.key) == held.owner and bool(self.call("DEL", held.key))
        return bool(self.call("EVAL", IF_OWNER.format("'del',KEYS[1]"), 1, held.key, self.value(held.owner)))


class LoadsScriptOnce(Redis):
    """Does not load its script again when the server has forgotten it."""

    digest = None

    def take(self, key, value, ms):
        script = "return redis.call('set',KEYS[1],ARGV[1],'NX','PX',ARGV[2])"
        self.digest = self.digest or self.call("SCRIPT", "LOAD", script)
        return self.call("EVALSHA", self.digest, 1, key, value, ms)


class WatchesAfterGrant(Redis):
    """Looks at its key soon after a grant, and then renews by itself. It never reports a loss."""

    promises: ClassVar = {"self_renewing": True}
    renew = Lock.renew

    def acquire(self, ask):
        if held := super().acquire(ask):
            held.handle = threading.Event()
            threading.Thread(target=self.keep, args=(ask, held), daemon=True).start()
        return held

    def keep(self, ask, held):
        script = IF_OWNER.format("'pexpire',KEYS[1],ARGV[2]")
        with suppress(OSError):
            if not held.handle.wait(0.05):
                self.call("EXISTS", ask.key)
            while not held.handle.wait(ask.ttl / 3):
                self.call("EVAL", script, 1, ask.key, held.owner, self.lease_ms(ask.ttl))

    def release(self, held):
        held.handle.set()
        return super().release(held)


class FreesAfterError(Redis):
    """Retries before it reports a refusal. After a failed renewal, it frees the lock long before it says so."""

    def take(self, key, value, ms):
        for _ in range(30):
            if super().take(key, value, ms):
                return True
            threading.Event().wait(ms / 1000 / 50)
        return False

    def renew(self, held):
        try:
            return super().renew(held)
        except OSError:
            threading.Event().wait(held.ttl * 0.2)
            self.release(held)
            threading.Event().wait(held.ttl * 0.4)
            return False


class QueuesSlowly(Redis):
    """Takes a while to send the requests with which it waits, and stops as soon as the lock is free."""

    def acquire(self, ask):
        for command in ("EXISTS", "TYPE", "TTL", "PTTL", "TOUCH", "BITCOUNT", "STRLEN"):
            if (held := super().acquire(ask)) or not ask.wait:
                return held
            self.call(command, ask.key)
            threading.Event().wait(0.06)
        return None


class BypassesInRelease(Redis):
    """Releases on a connection to the server's own address, as a client that follows a redirect would."""

    def release(self, held):
        direct = socket.socket(socket.AF_UNIX)
        direct.connect(os.environ["SERVER"])
        through_proxy, self.local.stream = getattr(self.local, "stream", None), direct.makefile("rwb")
        try:
            return super().release(held)
        finally:
            self.local.stream = through_proxy


class TriesOnce(Redis):
    """Tells the kit that it waits by itself, but does not."""

    promises: ClassVar = {"self_renewing": True, "waits": "CANNOT_WAIT" not in os.environ}
    renew = Lock.renew


class Waits(Redis):
    """Polls by itself. Its bugs end the wait after one lease, or leave out the pause."""

    promises: ClassVar = {"waits": True}

    def acquire(self, ask):
        is_cut_short = BUG.endswith("after-a-lease") and ask.wait > ask.ttl
        end = monotonic() + (ask.ttl if is_cut_short else ask.wait)
        while not (held := super().acquire(ask)) and monotonic() < end:
            threading.Event().wait(0 if BUG == "spins" else 0.02)
            ask.stamp()
        if not held and is_cut_short and BUG == "raises-after-a-lease":
            raise TimeoutError("deadline exceeded")
        return held


class GivesUpAtError(Redis):
    def renew(self, held):
        with suppress(OSError):
            return super().renew(held)
        return False


class SleepsThroughWait(Redis):
    promises: ClassVar = {"waits": True}
    renew = Lock.renew

    def acquire(self, ask):
        held = super().acquire(ask)
        if not held:
            threading.Event().wait(ask.wait)
        return held


class IgnoresTimeout(Redis):
    def acquire(self, ask):
        while not (held := super().acquire(ask)):
            threading.Event().wait(0.02)
            ask.stamp()
        return held


class LeaksSlot(Redis):
    """Each refusal keeps a slot of the client's pool."""

    def __init__(self, setup):
        super().__init__(setup)
        self.slots = threading.Semaphore(8)

    def take(self, key, value, ms):
        self.slots.acquire()
        if taken := super().take(key, value, ms):
            self.slots.release()
        return taken


class ResendsAfterTimeout(Redis):
    """Its entries do not expire. It looks for its own entry after a reset, but not after a timeout."""

    promises: ClassVar = {"lease": False}

    def acquire(self, ask):
        owner = secrets.token_hex(8)
        try:
            taken = self.call("SETNX", ask.key, owner)
        except TimeoutError:
            taken = self.call("SETNX", ask.key, owner)
        except OSError:
            taken = self.call("GET", ask.key) == owner
        return Held(owner) if taken else None


class KeepsMarkAfterError(Redis):
    """Remembers its holds, and forgets one only when its release has succeeded."""

    def __init__(self, setup):
        super().__init__(setup)
        self.mine = {}

    def acquire(self, ask):
        if ask.key in self.mine:
            return Held(secrets.token_hex(8), ttl=ask.ttl)
        if held := super().acquire(ask):
            self.mine[ask.key] = held
        return held

    def release(self, held):
        released = super().release(held)
        self.mine.pop(held.key, None)
        return released


class IgnoresRefusal(Redis):
    def take(self, key, value, ms):
        super().take(key, value, ms)
        return True


class StaysInQueue(Redis):
    """A refused caller leaves an entry that keeps everybody out."""

    def take(self, key, value, ms):
        taken = not self.call("EXISTS", f"{key}:queue") and super().take(key, value, ms)
        if not taken:
            self.call("SET", f"{key}:queue", value)
        return taken


class NeverRenewsAgain(Redis):
    """After one failed renewal, it renews no later grant either."""

    def renew(self, held):
        if self.has_failed:
            raise ConnectionError("the watchdog has ended")
        self.has_failed = True
        renewed = super().renew(held)
        self.has_failed = False
        return renewed


class SharedByProcess(Redis):
    """Lets in any caller of the process that holds the lock."""

    def value(self, owner):
        return str(os.getpid())

    def take(self, key, value, ms):
        return super().take(key, value, ms) or self.call("GET", key) == value


class ReentryReplacesLease(Redis):
    promises: ClassVar = {"reentrant": True}
    renew = Lock.renew

    def acquire(self, ask):
        if self.call("GET", ask.key) == (self.last or ""):
            self.call("PEXPIRE", ask.key, self.lease_ms(ask.ttl))
            return Held(self.last, ttl=ask.ttl)
        return super().acquire(ask)


class ReaderClearsAll(Redis):
    """Readers share one key, which the first release deletes."""

    promises: ClassVar = {"shared": True}
    renew = Lock.renew

    def acquire(self, ask):
        ms, is_reader = self.lease_ms(ask.ttl), ask.mode == "shared"
        taken = self.take(ask.key, ask.mode, ms) or (is_reader and self.call("GET", ask.key) == ask.mode)
        return Held(secrets.token_hex(8), ttl=ask.ttl) if taken else None

    def release(self, held):
        self.call("DEL", held.key)


class SleepsUntilRelease(Redis):
    """A waiter has no timeout, and does not notice an expiry."""

    def acquire(self, ask):
        releases = self.call("GET", f"{ask.key}:releases")
        held = super().acquire(ask)
        while not held and ask.wait > 4 and self.call("GET", f"{ask.key}:releases") == releases:
            threading.Event().wait(0.05)
        return held

    def release(self, held):
        released = super().release(held)
        self.call("INCR", f"{held.key}:releases")
        return released


class MissesWakeUp(Redis):
    """A waiter subscribes to the release only after its attempt."""

    def acquire(self, ask):
        while not (held := super().acquire(ask)) and ask.wait > 1:
            if self.call("EXISTS", ask.key):
                while self.call("GET", ask.key):
                    threading.Event().wait(0.02)
            else:
                threading.Event().wait()  # the release has been missed
            ask.stamp()
        return held


class GrantsItsHolder(Redis):
    """A nested acquire succeeds. Only the correct version counts it."""

    def __init__(self, setup):
        super().__init__(setup)
        self.holds = {}

    def acquire(self, ask):
        holds = self.holds.setdefault(ask.key, [])
        held = holds[0] if holds else super().acquire(ask)
        if held:
            holds.append(held)
        return held and Held(ttl=held.ttl, handle=held.owner)

    def renew(self, held):
        return super().renew(self.named(held))

    def release(self, held):
        self.holds[held.key].pop()
        return bool(BUG == "counts-nesting" and self.holds[held.key]) or super().release(self.named(held))

    def named(self, held):
        named = Held(held.handle, ttl=held.ttl)
        named.key = held.key
        return named


class LockOfSession(GrantsItsHolder):
    promises: ClassVar = {"self_renewing": True, "waits": False}

    def release(self, held):
        self.setup.lose("the session has released its lock")
        return super().release(held)


class RunsCallback(CallbackLock):
    def with_lock(self, ask, work):
        redis = Redis(self.setup)
        if held := redis.acquire(ask):
            with suppress(Exception if BUG == "frees-after-exception" else ()):
                work(held)
            redis.release(held)


class RenewalOverwrites(Redis):
    promises: ClassVar = {"self_renewing": True, "waits": False}

    def acquire(self, ask):
        held = super().acquire(ask)
        if held:
            held.handle = threading.Event()
            threading.Thread(target=self.watchdog, args=(ask, held), daemon=True).start()
        return held

    def watchdog(self, ask, held):
        while not held.handle.wait(ask.ttl / 4):
            self.call("SET", ask.key, held.owner, "XX", "PX", self.lease_ms(ask.ttl))

    def release(self, held):
        held.handle.set()
        return super().release(held)


class ExpiresWhenWatched(Redis):
    """A lock without an expiry. A waiter takes it over if it stays unchanged for a lease."""

    promises: ClassVar = {"self_renewing": True}
    SWAP = IF_OWNER.format("'set',KEYS[1],ARGV[2]")

    def acquire(self, ask):
        held, began = Held(secrets.token_hex(8), ttl=self.setup.ttl, handle=threading.Event()), monotonic()
        seen, since = None, began
        while not self.call("SETNX", ask.key, held.owner):
            state = self.call("GET", ask.key), self.call("GET", f"{ask.key}:beats")
            if state != seen:
                seen, since = state, monotonic()
            elif monotonic() - since > held.ttl and self.call("EVAL", self.SWAP, 1, ask.key, seen[0], held.owner):
                break
            if monotonic() - began >= ask.wait:
                return None
            threading.Event().wait(0.02)
        threading.Thread(target=self.heartbeat, args=(ask.key, held), daemon=True).start()
        return held

    def heartbeat(self, key, held):
        while not held.handle.wait(held.ttl / 4):
            self.call("INCR", f"{key}:beats")

    def release(self, held):
        held.handle.set()
        return super().release(held)


class HasWatchdog(Redis):
    """Renews by itself. One bug ignores the server's response, and one gives up after 2 s without a renewal."""

    promises: ClassVar = {"self_renewing": True, "waits": False}

    def acquire(self, ask: Acquire) -> Held | None:
        held = super().acquire(ask)
        if held:
            held.key, held.handle = ask.key, threading.Event()
            threading.Thread(target=self.watchdog, args=(ask, held), daemon=True).start()
        return held

    def watchdog(self, ask: Acquire, held: Held) -> None:
        while not held.handle.wait(ask.ttl / 4):
            is_overdue = BUG == "fixed-timer" and ask.ttl / 4 > 2
            is_renewed = self.renew(held) or BUG == "ignores-deletion"
            if is_overdue or not is_renewed:
                ask.lose("the lease has ended")
                return

    def release(self, held: Held) -> bool:
        held.handle.set()
        return super().release(held)


class OnlyBlocks(Redis):
    """Has neither a try nor a timeout, and is correct."""

    def acquire(self, ask: Acquire) -> Held:
        owner = secrets.token_hex(8)
        while True:
            ask.stamp()
            if self.take(ask.key, owner, self.lease_ms(ask.ttl)):
                return Held(owner, ttl=ask.ttl)
            threading.Event().wait(0.02)


class HasSecondKey(Redis):
    """Needs two keys. The second outlives the first, and only the release of a held lock removes it."""

    def take(self, key, value, ms):
        return not self.call("EXISTS", f"{key}:gate") and super().take(key, value, ms) and self.close_gate(key)

    def close_gate(self, key):
        return self.call("SET", f"{key}:gate", "closed", "PX", 60000)

    def release(self, held):
        return super().release(held) and bool(self.call("DEL", f"{held.key}:gate"))


class KeepsObjects(Redis):
    """Its lock objects refuse a second acquire. With a bug they block, miscount, or stay locked after an error."""

    promises: ClassVar = {"reusable": True}

    def acquire(self, ask: Acquire) -> Held | None:
        state = self.setup.lock_object(ask.key, dict)
        if state and BUG == "object-blocks":
            threading.Event().wait()
        if state and BUG == "object-stays-locked":
            return None
        if state and BUG == "object-miscounts":
            self.call("INCR", f"{ask.key}:depth")
            self.call("PERSIST", ask.key)
            return Held(state["owner"], ttl=ask.ttl, handle=state)

        held = super().acquire(ask)
        if held:
            state["owner"], held.handle = held.owner, state
        return held

    def renew(self, held: Held) -> bool:
        return bool(self.call("GET", f"{held.key}:depth")) or super().renew(held)

    def release(self, held: Held) -> bool | None:
        if BUG == "object-stays-locked":
            was_held = super().release(held)
            held.handle.clear()
            return was_held
        if not held.handle.pop("owner", None) or self.call("GET", f"{held.key}:depth"):
            return None
        return super().release(held)


class WaitsOnHistory(Redis):
    """A waiter spins for ever once the server's history has been compacted."""

    def acquire(self, ask: Acquire) -> Held | None:
        held = super().acquire(ask)
        while not held and ask.wait and self.call("EXISTS", "compacted"):
            threading.Event().wait(0.05)
        return held


class RaisesAfterRelease(Redis):
    def release(self, held):
        super().release(held)
        raise ConnectionError("unexpected response")


class WrongLogin(Lock):
    def acquire(self, ask):
        socket.create_connection(self.setup.address()).close()
        raise ConnectionError('FATAL:  role "app" does not exist')


class Flock(Lock):
    def acquire(self, ask):
        descriptor = os.open(ask.key, os.O_CREAT | os.O_RDWR)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            os.close(descriptor)
            return None
        return Held(secrets.token_hex(8), handle=[descriptor])

    def release(self, held):
        if not held.handle:
            return False
        os.close(held.handle.pop())
        return True


class LockFile(Lock):
    """The file outlives a holder that crashes."""

    def acquire(self, ask):
        try:
            os.close(os.open(ask.key, os.O_CREAT | os.O_EXCL))
        except FileExistsError:
            return None
        return Held(secrets.token_hex(8))

    def release(self, held):
        os.unlink(held.key)


REDIS = [
    "correct",
    "lease-from-init",
    "lingers",
    "first-call-fails",
    "slow-try",
    "get-then-set",
    "separate-expire",
    "separate-token",
    "oversleeps",
    "freezes",
    "cannot-release",
    "holder-crashes",
    "tells-its-password",
    "whole-seconds",
    "cleanup-after-error",
    "owner-per-process",
    "unchecked-renewal",
    "get-then-expire",
    "swallowed-renewal-error",
    "frees-before-giving-up",
    "get-then-delete",
    "error-reply-is-success",
    "owner-per-client",
    "one-owner-for-all-names",
]
OTHERS = {
    "script-loaded-once": LoadsScriptOnce,
    "watches-after-grant": WatchesAfterGrant,
    "frees-after-error": FreesAfterError,
    "queues-slowly": QueuesSlowly,
    "bypasses-in-release": BypassesInRelease,
    "tries-once": TriesOnce,
    **dict.fromkeys(["waits", "spins", "refuses-after-a-lease", "raises-after-a-lease"], Waits),
    "sleeps-through-wait": SleepsThroughWait,
    "ignores-timeout": IgnoresTimeout,
    "leaks-slot": LeaksSlot,
    "resends-after-timeout": ResendsAfterTimeout,
    "gives-up-at-error": GivesUpAtError,
    "keeps-mark-after-error": KeepsMarkAfterError,
    "ignores-refusal": IgnoresRefusal,
    "stays-in-queue": StaysInQueue,
    "never-renews-again": NeverRenewsAgain,
    "shared-by-process": SharedByProcess,
    "reentry-replaces-lease": ReentryReplacesLease,
    "reader-clears-all": ReaderClearsAll,
    "sleeps-until-release": SleepsUntilRelease,
    "raises-after-release": RaisesAfterRelease,
    "misses-wake-up": MissesWakeUp,
    "grants-its-holder": GrantsItsHolder,
    "lock-of-session": LockOfSession,
    "counts-nesting": GrantsItsHolder,
    "leaks-after-exception": RunsCallback,
    "frees-after-exception": RunsCallback,
    "renewal-overwrites": RenewalOverwrites,
    "expires-when-watched": ExpiresWhenWatched,
    **dict.fromkeys(["has-watchdog", "ignores-deletion", "fixed-timer"], HasWatchdog),
    **dict.fromkeys(["keeps-objects", "object-blocks", "object-miscounts", "object-stays-locked"], KeepsObjects),
    "only-blocks": OnlyBlocks,
    "has-second-key": HasSecondKey,
    "waits-on-history": WaitsOnHistory,
    "wrong-login": WrongLogin,
    "flock": Flock,
    "lock-file": LockFile,
}
run({**dict.fromkeys(REDIS, Redis), **OTHERS}[BUG])
