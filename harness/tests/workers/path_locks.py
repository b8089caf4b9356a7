"""Redis locks whose bugs lie on a path that a first, undisturbed use does not take.

Usage: path_locks.py NAME broken|fixed
"""

import secrets
import sys
import threading
import time
from contextlib import suppress
from typing import ClassVar

from fencepost_worker import Held, run
from stateful_locks import IF_OWNER, RELEASE, RENEW, Correct, Renews

IS_BROKEN = sys.argv[2] == "broken"


class TombStone(Correct):
    """A release leaves a marker. An acquire that finds it overwrites it in a second request."""

    def acquire(self, ask):
        owner, lease = secrets.token_hex(8), round(ask.ttl * 1000)
        found = self.call("SET", ask.key, owner, "NX", "GET", "PX", lease)
        if found == "free" and IS_BROKEN:
            self.call("SET", ask.key, owner, "PX", lease)
        elif found == "free":
            replace = IF_OWNER.format("'set',KEYS[1],ARGV[2],'PX',ARGV[3]")
            return self.call("EVAL", replace, 1, ask.key, "free", owner, lease) and Held(owner, ttl=ask.ttl)
        elif found:
            return None
        return Held(owner, ttl=ask.ttl)

    def release(self, held):
        return bool(self.call("EVAL", IF_OWNER.format("'set',KEYS[1],'free'"), 1, held.key, held.owner))


class RemembersHold(Correct):
    """An acquire returns the grant that its lock object has not released, without asking the server."""

    promises: ClassVar = {"reusable": True}

    def acquire(self, ask):
        grants = self.setup.lock_object(ask.key, list)
        if grants and IS_BROKEN and time.monotonic() > grants[-1][1]:
            return Held(grants[-1][0], ttl=ask.ttl, handle=grants)
        expiry = time.monotonic() + ask.ttl
        if held := super().acquire(ask):
            grants.append((held.owner, expiry))
            held.handle = grants
        return held

    def release(self, held):
        held.handle.clear()
        return super().release(held)


class ReadCountsAsRenewal(Renews):
    def renew(self, held):
        try:
            return super().renew(held)
        except ConnectionError:
            if not IS_BROKEN:
                raise
            return self.call("GET", held.key) == held.owner


class LeadsUntilReplaced(Correct):
    """A watchdog whose renewal fails goes on while its reads show no other holder."""

    promises: ClassVar = {"self_renewing": True}

    def acquire(self, ask):
        began = time.monotonic()
        if held := super().acquire(ask):
            held.handle = threading.Event()
            threading.Thread(target=self.watch, args=(ask, held, began), daemon=True).start()
        return held

    def watch(self, ask, held, confirmed):
        pause = held.ttl / 5
        while not held.handle.wait(pause):
            began, owner = time.monotonic(), held.owner
            try:
                if not self.call("EVAL", RENEW, 1, ask.key, held.owner, round(held.ttl * 1000)):
                    owner = "another"
                confirmed = began
            except OSError:
                pause = 0.002
                with suppress(OSError):
                    owner = self.call("GET", ask.key) or held.owner
                    confirmed = began if IS_BROKEN else confirmed
            if owner != held.owner or time.monotonic() > confirmed + 0.7 * held.ttl:
                return ask.lose("the lease has ended")

    def release(self, held):
        held.handle.set()
        return super().release(held)


class CheckThenExtend(Correct):
    def renew(self, held):
        return self.call("GET", held.key) == held.owner and bool(self.call("PEXPIRE", held.key, round(held.ttl * 1000)))


class EndlessWatchdog(Correct):
    """Each grant starts a thread that extends the key, whoever owns it by then."""

    def acquire(self, ask):
        if held := super().acquire(ask):
            held.handle = threading.Event()
            threading.Thread(target=self.extend, args=(ask.key, held), daemon=True).start()
        return held

    def extend(self, key, held):
        for _ in range(40):
            if held.handle.wait(held.ttl / 3):
                return
            with suppress(OSError):
                if IS_BROKEN or self.call("GET", key) == held.owner:
                    self.call("PEXPIRE", key, round(held.ttl * 1000))

    def release(self, held):
        if not IS_BROKEN:
            held.handle.set()
        return bool(self.call("EVAL", RELEASE, 1, held.key, held.owner))


class WakesRivals(Correct):
    """A release that finds a rival's mark sends a second request, which deletes the lock."""

    marks_waits = False

    def acquire(self, ask):
        held = super().acquire(ask)
        if not held and (ask.wait > 0) == self.marks_waits:
            self.call("SET", f"{ask.key}:wanted", 1)
        return held

    def release(self, held):
        script = f"if redis.call('del',KEYS[2]) == 1 then return 2 end {RELEASE}"
        result = int(self.call("EVAL", script, 2, held.key, f"{held.key}:wanted", held.owner) or 0)
        if result != 2:
            return bool(result)
        if IS_BROKEN:
            return self.call("GET", held.key) == held.owner and bool(self.call("DEL", held.key))
        return super().release(held)


class WakesWaiters(WakesRivals):
    """Only a rival that waits leaves the mark."""

    marks_waits = True


class WakesCrowd(WakesRivals):
    """The mark is left only once two processes have been refused."""

    def acquire(self, ask):
        held = Correct.acquire(self, ask)
        rivals = f"{ask.key}:rivals"
        if held:
            self.call("DEL", rivals)
        elif self.call("SADD", rivals, self.setup.worker) and int(self.call("SCARD", rivals) or 0) > 1:
            self.call("SET", f"{ask.key}:wanted", 1)
        return held


class RenewalMarks(WakesRivals):
    """Only a renewal leaves the mark."""

    def acquire(self, ask):
        return Correct.acquire(self, ask)

    def renew(self, held):
        self.call("SET", f"{held.key}:wanted", 1)
        return bool(self.call("EVAL", RENEW, 1, held.key, held.owner, round(held.ttl * 1000)))


class StaysCancelled(Correct):
    """After a cancelled wait, every later one gives up at once."""

    promises: ClassVar = {"cancellable": True, "waits": True}
    is_cancelled = False

    def acquire(self, ask):
        end = time.monotonic() + ask.wait
        while not (held := super().acquire(ask)) and time.monotonic() < end:
            self.is_cancelled = (IS_BROKEN and self.is_cancelled) or ask.cancelled.wait(0.02)
            if self.is_cancelled:
                break
            ask.stamp()
        return held


class CancelsSlowly(Correct):
    """A cancelled wait takes most of a lease to end."""

    promises: ClassVar = {"cancellable": True}

    def cancel(self, ask):
        time.sleep(0.7 * ask.ttl)


run(globals()[sys.argv[1]])
