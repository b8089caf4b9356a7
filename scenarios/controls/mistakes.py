#!/usr/bin/env python3
"""A lock client with one mistake of those that real ones had, in what their reports say of it; without one, a correct client.

    python3 mistakes.py --mistake unchecked-delete

`gap_ms` is a pause at the mistake's critical place."""

import argparse
import secrets
import threading
from time import monotonic, sleep, time

from client import Connection, Entries, Right
from fencepost_worker import Acquire, Held, NoEffect, Rejected, Setup, Store, run, worker

MISTAKES = {"right": Right}


def mistake(name):
    def known(cls):
        MISTAKES[name] = cls
        return cls

    return known


# Of who takes a lock.


@mistake("separate-expire")
class SeparateExpire(Right):
    def acquire(self, ask):
        lock, owner = f"lock:{ask.key}", self.owner(ask)
        if self.ask(("SET", lock, owner, "NX"))[0] is None:
            return None
        sleep(self.gap)
        self.ask(("PEXPIRE", lock, round(ask.ttl * 1000)))
        return self.held(ask, owner)


@mistake("oversleeps")
class Oversleeps(Right):
    """Waits for a busy lock's lease to end, but passes milliseconds where seconds are expected."""

    def acquire(self, ask: Acquire) -> "Held | None":
        held = super().acquire(ask)
        if held is None:
            sleep(ask.ttl * 1000)
        return held


@mistake("ignored-timeout")
class IgnoredTimeout(Right):
    def acquire(self, ask: Acquire) -> "Held | None":
        while (held := super().acquire(ask)) is None and ask.wait > 0:
            sleep(0.02)
            ask.stamp()
        return held


@mistake("get-then-set")
class GetThenSet(Right):
    def acquire(self, ask):
        lock, owner = f"lock:{ask.key}", self.owner(ask)
        if self.ask(("GET", lock))[0] is not None:
            return None
        sleep(self.gap)
        self.ask(("SET", lock, owner, "PX", round(ask.ttl * 1000)))
        return self.held(ask, owner)


@mistake("clock-as-owner")
class ClockAsOwner(Right):
    """Whoever has the owner's name may enter again, and the name is the clock's tick: a millisecond, or `gap_ms`."""

    def acquire(self, ask):
        lock, owner = f"lock:{ask.key}", str(round(time() / (self.gap or 0.001)))
        if self.ask(("WATCH", lock), ("GET", lock))[1] not in (None, owner):
            self.ask(("UNWATCH",))
            return None
        done = self.ask(("MULTI",), ("SET", lock, owner, "PX", round(ask.ttl * 1000)), ("EXEC",))[-1]
        return self.held(ask, owner) if done else None


@mistake("shared-owner")
class SharedOwner(Right):
    def owner(self, ask):
        return ask.key


@mistake("error-as-grant")
class ErrorAsGrant(Right):
    def acquire(self, ask):
        try:
            return super().acquire(ask)
        except (OSError, NoEffect):
            return Held(self.owner(ask), None, ask.ttl)


class Unguarded(worker.Client):
    def acquire(self, r):
        try:
            super().acquire(r)
        except NoEffect:
            self.store.open()
            self.store.ask(id=r["id"], op="write", key=r["key"], owner="nobody", fence=None, value=f"unguarded {r['id']}", prev=None)
            raise


@mistake("unguarded-work")
class UnguardedWork(Right):
    """The lock was not had, and the work under it is done all the same."""

    kit_client = Unguarded


@mistake("retried-acquire")
class RetriedAcquire(Right):
    """Where the answer was lost it asks again as somebody new: busy, by itself. What it had is kept alive with its session."""

    def owner(self, ask):
        self.last = Held(super().owner(ask), None, ask.ttl)
        self.last.key = ask.key
        return self.last.owner

    def acquire(self, ask):
        try:
            return super().acquire(ask)
        except OSError:
            lost = self.last
            self.for_ever(lost, lambda: self.renew(lost))
            return super().acquire(ask)


@mistake("counted-twice")
class CountedTwice(Right):
    """The lock counts how often its owner has it; who asks again for a lost answer has it twice, and gives it back once."""

    def count(self, lock, owner, change, ttl):
        """How often the owner had it, or None where another has it."""
        now = self.ask(("WATCH", lock), ("GET", lock))[1]
        has, times = now.split() if now else (owner, 0)
        if has != owner:
            self.ask(("UNWATCH",))
            return None
        left = int(times) + change
        then = ("SET", lock, f"{owner} {left}", "PX", round(ttl * 1000)) if left > 0 else ("DEL", lock)
        return int(times) if self.ask(("MULTI",), then, ("EXEC",))[-1] else None

    def acquire(self, ask):
        lock, owner = f"lock:{ask.key}", self.owner(ask)
        try:
            had = self.count(lock, owner, 1, ask.ttl)
        except OSError:
            had = self.count(lock, owner, 1, ask.ttl)
        return None if had is None else self.held(ask, owner)

    def renew(self, held):
        return bool(self.count(f"lock:{held.key}", held.owner, 0, held.ttl))

    def release(self, held):
        had = self.count(f"lock:{held.key}", held.owner, -1, held.ttl) or 0
        if had > 1:
            self.for_ever(held, lambda: self.renew(held))
        return had > 0


@mistake("reaped-alive")
class ReapedAlive(Right):
    """Whatever is busy for a while is taken for an orphan."""

    busy = None

    def acquire(self, ask):
        got = super().acquire(ask)
        if got is not None:
            self.busy = None
        elif self.busy is None:
            self.busy = monotonic()
        elif monotonic() - self.busy > self.gap:
            self.ask(("DEL", f"lock:{ask.key}"))
        return got


@mistake("clients-clocks")
class ClientsClocks(Right):
    """The end of a lease is written by one client's clock and judged by another's: every second worker's is ahead."""

    def acquire(self, ask):
        now = time() + self.setup.worker % 2 * self.gap
        lock, owner = f"lock:{ask.key}", self.owner(ask)
        held = self.ask(("WATCH", lock), ("GET", lock))[1]
        if held is not None and float(held.split()[1]) > now:
            self.ask(("UNWATCH",))
            return None
        done = self.ask(("MULTI",), ("SET", lock, f"{owner} {now + ask.ttl}"), ("EXEC",))[-1]
        return self.held(ask, owner) if done else None

    def renew(self, held):
        return True  # the work is shorter than the lease

    def release(self, held):
        lock = f"lock:{held.key}"
        mine = (self.ask(("GET", lock))[0] or "").startswith(held.owner)
        return mine and self.ask(("DEL", lock))[0] == 1


@mistake("missed-wake-up")
class MissedWakeUp(Right):
    """A waiter tries, subscribes, and sleeps until it is told of a release: one between the two it never hears of."""

    def acquire(self, ask):
        got = super().acquire(ask)
        if got is not None or ask.wait == 0:
            return got
        sleep(self.gap)
        channel = Connection(self.setup.address(), self.setup.timeout)
        channel.ask(("SUBSCRIBE", f"freed:{ask.key}"))
        channel.sock.settimeout(max(0.001, ask.wait - self.gap))
        try:
            channel.answer()
        except TimeoutError:
            pass
        channel.sock.close()
        ask.stamp()
        return super().acquire(ask)

    def release(self, held):
        was = super().release(held)
        self.ask(("PUBLISH", f"freed:{held.key}", ""))
        return was


@mistake("one-server-each")
class OneServerEach(Right):
    """Any server of the cluster will do, and none knows of the others' locks."""

    def __init__(self, setup):
        super().__init__(setup)
        self.server = setup.worker % len(setup.endpoints)


@mistake("every-server")
class EveryServer(Right):
    """Where one of the servers is down nobody gets a lock."""

    def acquire(self, ask):
        for server in range(1, len(self.setup.endpoints)):
            Connection(self.setup.address(server), self.setup.timeout).ask(("PING",))
        return super().acquire(ask)


@mistake("unordered-queue")
class UnorderedQueue(Right):
    """It says that it queues, and whoever asks next after a release is granted the lock."""

    def acquire(self, ask):
        until = monotonic() + ask.wait
        ask.queued()
        while True:
            ask.stamp()
            got = super().acquire(ask)
            if got is not None or monotonic() >= until:
                return got
            sleep(0.005 + secrets.randbelow(30) / 1000)


@mistake("random-fence")
class RandomFence(Right):
    def acquire(self, ask):
        got = super().acquire(ask)
        return got and Held(got.owner, secrets.randbits(48), got.ttl)


# Of who gives it back.


@mistake("unchecked-delete")
class UncheckedDelete(Right):
    def release(self, held):
        return self.ask(("DEL", f"lock:{held.key}"))[0] == 1


@mistake("release-in-steps")
class ReleaseInSteps(Right):
    def release(self, held):
        if self.ask(("GET", f"lock:{held.key}"))[0] != held.owner:
            return False
        sleep(self.gap)
        return self.ask(("DEL", f"lock:{held.key}"))[0] == 1


@mistake("repeated-unlock")
class RepeatedUnlock(Right):
    """An unlock whose answer was lost is sent again, by the lock's name."""

    def release(self, held):
        try:
            return super().release(held)
        except OSError:
            sleep(self.gap)
            return self.ask(("DEL", f"lock:{held.key}"))[0] == 1


@mistake("released-at-work")
class ReleasedAtWork(Right):
    """It is given back while the work under it goes on."""

    def acquire(self, ask):
        got = super().acquire(ask)
        if got is not None:
            got.key = ask.key
            threading.Timer(self.gap, super().release, [got]).start()
        return got


# Of who holds it.


@mistake("reviving-renewal")
class RevivingRenewal(Right):
    """It takes a lock that has run out for its own, though another has had it."""

    def renew(self, held):
        sleep(self.gap)
        lock = f"lock:{held.key}"
        if self.ask(("GET", lock))[0] in (None, held.owner):
            self.ask(("SET", lock, held.owner, "PX", round(held.ttl * 1000)))
            return True
        return False


@mistake("endless-renewal")
class EndlessRenewal(Right):
    """It arms itself again and knows of no release."""

    def acquire(self, ask):
        got = super().acquire(ask)
        if got is not None:
            again = ("SET", f"lock:{ask.key}", got.owner, "PX", round(ask.ttl * 1000))
            self.for_ever(got, lambda: self.ask(again))
        return got


@mistake("dead-watchdog")
class DeadWatchdog(Right):
    """After its first renewal it is never heard of again. (`margin_ms` below 0 takes the kit's own deadline away.)"""

    def renew(self, held):
        if held.handle:
            threading.Event().wait()
        held.handle = super().renew(held)
        return held.handle


@mistake("hung-renewal")
class HungRenewal(Right):
    """It has no time limit, and no answer comes."""

    def renew(self, held):
        threading.Event().wait()


@mistake("told-losses")
class ToldLosses(Right):
    """A loss is noticed when the service's answer comes, however long that takes."""

    def renew(self, held):
        sleep(self.gap)
        return super().renew(held)


@mistake("elapsed-ignored")
class ElapsedIgnored(Right):
    """The answer took longer than the lease, and the lease is counted from it."""

    def acquire(self, ask):
        got = super().acquire(ask)
        if got is not None and self.setup.worker == 0:  # the others are answered at once
            sleep(self.gap)
        return got


@mistake("dead-sessions-lock")
class DeadSessionsLock(Right):
    """After its connection broke it finds the lock under its own name. That one ends with the old session; what it keeps alive is the
    new one."""

    def owner(self, ask):
        self.name = super().owner(ask)
        return self.name

    def acquire(self, ask):
        try:
            return super().acquire(ask)
        except OSError:
            if self.ask(("GET", f"lock:{ask.key}"))[0] != self.name:
                raise
            held = self.held(ask, self.name)
            held.handle = "new session"
            return held

    def renew(self, held):
        return held.handle == "new session" or super().renew(held)


@mistake("lease-outlives-lock")
class LeaseOutlivesLock(Right):
    """The lease is an entry of its own: it is kept alive, and the lock that it was for is gone."""

    def acquire(self, ask):
        got = super().acquire(ask)
        if got is not None:
            self.ask(("SET", f"lease:{got.owner}", "", "PX", round(ask.ttl * 1000)))
        return got

    def renew(self, held):
        return self.ask(("PEXPIRE", f"lease:{held.owner}", round(held.ttl * 1000)))[0] == 1


# Of queues, permits and re-entrance, which correct clients have as well.


@mistake("right-queue")
class Queue(Entries):
    """Who has the lowest number has the lock. Who waits keeps its entry alive, and looks whether it is still there."""

    def number(self, key):
        return f"{self.ask(('INCR', f'number:{key}'))[0]:020}"

    def join(self, ask, owner):
        """Its number, which is taken while nobody else joins."""
        mine = []

        def change(entries):
            mine[:] = [self.number(ask.key), owner, monotonic() + ask.ttl]
            return [*entries, mine]

        self.edit(ask.key, change)
        return mine[0]

    def look(self, ask, owner):
        """All entries; None where its own is not among them."""
        ask.stamp()
        entries = self.entries(ask.key)
        ends = max((e[2] for e in entries if e[1] == owner), default=0)
        return entries if ends > monotonic() + ask.ttl / 2 else self.prolonged(ask.key, owner, ask.ttl)

    def wakes(self, before):
        """Whether a waiter with so many before it hears of one that left."""
        return before == 0

    def acquire(self, ask):
        owner, until = self.owner(ask), monotonic() + ask.wait
        number = self.join(ask, owner)
        ask.queued()
        last = 0
        while True:
            entries = self.look(ask, owner)
            if entries is None:
                raise NoEffect("its place in the queue expired")
            before = sum(e[0] < number for e in entries)
            if before < last and self.wakes(before):
                ask.woken()
            if before == 0:
                return self.held(ask, owner)
            last = before
            if monotonic() >= until:
                self.leave(ask.key, owner)
                return None
            sleep(0.02)


@mistake("herd")
class Herd(Queue):
    """Whoever waits hears of everyone that leaves."""

    def wakes(self, before):
        return True


@mistake("no-second-look")
class NoSecondLook(Queue):
    """It waits until nobody is before it, and does not see that its own place is gone."""

    def look(self, ask, owner):
        ask.stamp()
        return self.entries(ask.key)


@mistake("no-guid")
class NoGuid(Queue):
    """Where the answer was lost it queues again. Its first entry is kept alive with everything else of its session."""

    def join(self, ask, owner):
        try:
            return super().join(ask, owner)
        except OSError:
            lost = Held(owner, None, ask.ttl)
            self.for_ever(lost, lambda: self.prolonged(ask.key, owner, ask.ttl))
            raise NoEffect("asked again under another number") from None


@mistake("wrapped-tickets")
class WrappedTickets(Queue):
    """Numbers have 32 bits and are compared as text: after the highest comes the lowest."""

    def number(self, key):
        number = self.ask(("INCR", f"number:{key}"))[0] % 2**32 + 2**31 - 20
        return f"{number - 2**32 if number >= 2**31 else number:010}"


@mistake("right-semaphore")
class Permits(Entries):
    def acquire(self, ask):
        owner = self.owner(ask)
        mine = ["", owner, monotonic() + ask.ttl]
        taken = self.edit(ask.key, lambda entries: [*entries, mine] if len(entries) < ask.permits else None)
        return None if taken is None else self.held(ask, owner)


@mistake("count-then-add")
class CountThenAdd(Permits):
    """It counts the holders, and then adds itself."""

    def acquire(self, ask):
        owner = self.owner(ask)
        if len(self.entries(ask.key)) >= ask.permits:
            return None
        sleep(self.gap)
        self.edit(ask.key, lambda entries: [*entries, ["", owner, monotonic() + ask.ttl]])
        return self.held(ask, owner)


@mistake("right-reentrant")
class Reentrant(Right):
    """Who holds the lock counts how often, and frees it at the last release."""

    mine = None

    def acquire(self, ask):
        if not self.holds(ask.key):
            self.mine, self.depth = super().acquire(ask), 0
        self.depth += 1
        return self.mine

    def holds(self, key):
        return self.mine is not None and self.mine.key == key and self.renew(self.mine)

    def release(self, held):
        if held is self.mine and self.depth > 1:
            self.depth -= 1
            return self.renew(held)
        self.mine = None
        return super().release(held)


@mistake("stranger-to-itself")
class StrangerToItself(Right):
    """It is said to be re-entrant, and each acquire has an owner of its own."""


@mistake("right-store")
class RightStore(Store):
    """Checks the token and uses the value in one transaction."""

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        self.ask = Right(setup).ask

    def is_stale(self, token: int, highest: int) -> bool:
        return token < highest

    def fenced(self, held: Held, *command: object) -> object:
        fence = f"highest:{held.key}"
        while not self.is_stale(held.fence, int(self.ask(("WATCH", fence), ("GET", fence))[1] or 0)):
            done = self.ask(("MULTI",), ("SET", fence, held.fence), command, ("EXEC",))[-1]
            if done is not None:
                return done[1]
        self.ask(("UNWATCH",))
        raise Rejected

    def read(self, held: Held) -> object:
        return self.fenced(held, "GET", f"value:{held.key}")

    def write(self, held: Held, value: int) -> None:
        self.fenced(held, "SET", f"value:{held.key}", value)


@mistake("rejects-own-token")
class RejectsOwnToken(RightStore):
    def is_stale(self, token: int, highest: int) -> bool:
        return token <= highest


@mistake("writes-before-check")
class WritesBeforeCheck(RightStore):
    def write(self, held: Held, value: int) -> None:
        self.ask(("SET", f"value:{held.key}", value))
        self.read(held)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--mistake", choices=MISTAKES, default="right")
    lock = MISTAKES[parser.parse_args().mistake]
    # The kit creates its clients before their locks, so a lock's constructor cannot replace the class.
    worker.Client = getattr(lock, "kit_client", worker.Client)
    if issubclass(lock, Store):
        run(None, store=lock)
    run(lock)
