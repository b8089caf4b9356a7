"""Redis locks whose bugs depend on what their process has been through. The argument names one."""

import ctypes
import os
import secrets
import socket
import sys
import threading
import time
from contextlib import suppress
from typing import ClassVar

from fencepost_worker import Held, Lock, NoEffect, run

IF_OWNER = "if redis.call('get',KEYS[1])==ARGV[1] then return redis.call({}) end return 0"
RELEASE, RENEW = IF_OWNER.format("'del',KEYS[1]"), IF_OWNER.format("'pexpire',KEYS[1],ARGV[2]")


def send(connection, *words):
    connection.sendall((f"*{len(words)}\r\n" + "".join(f"${len(str(w))}\r\n{w}\r\n" for w in words)).encode())


def receive(connection):
    def line():
        text = b""
        while not text.endswith(b"\n") and (byte := connection.recv(1)):
            text += byte
        return text.decode().strip()

    first = line()
    if not first or first.startswith("-"):
        raise ConnectionError(first)
    if first in ("$-1", ":0"):
        return None
    return line() if first.startswith("$") else first[1:]


class Correct(Lock):
    """Opens a connection for each request, and does not renew."""

    def connect(self):
        return socket.create_connection(self.setup.address(), self.setup.timeout)

    def call(self, *words):
        with self.connect() as connection:
            send(connection, *words)
            return receive(connection)

    def acquire(self, ask):
        owner = secrets.token_hex(8)
        return Held(owner, ttl=ask.ttl) if self.call("SET", ask.key, owner, "NX", "PX", round(ask.ttl * 1000)) else None

    def release(self, held):
        return bool(self.call("EVAL", RELEASE, 1, held.key, held.owner))


class RepeatsToken(Correct):
    def acquire(self, ask):
        held = super().acquire(ask)
        return held and Held(held.owner, fence=1, ttl=ask.ttl)


class RepeatsTokenAndFailsRelease(RepeatsToken):
    def release(self, held):
        super().release(held)
        raise RuntimeError("the response was not understood")


class CrashesOnError(Correct):
    def release(self, held):
        try:
            return super().release(held)
        except OSError:
            print("fatal error: no handler", file=sys.stderr, flush=True)
            os._exit(70)


class WearsOut(Correct):
    """The process under test can use only four names."""

    names: ClassVar = set()

    def acquire(self, ask):
        if self.setup.worker == 0 and "probe" not in ask.key:
            self.names.add(ask.key)
        if len(self.names) > 4:
            raise NoEffect("the table of names is full")
        return super().acquire(ask)


class LeaksConnections(Correct):
    leaked = 0

    def acquire(self, ask):
        if self.leaked >= 10:
            raise NoEffect("the pool is exhausted")
        try:
            return super().acquire(ask)
        except OSError:
            self.leaked += 1
            raise


class GrantsAfterSlowError(Correct):
    """Takes an error for a grant. Its calls are so slow that its oldest leases end before a rival tries them."""

    def acquire(self, ask):
        time.sleep(ask.ttl / (40 if self.setup.worker == 0 else 15))
        try:
            return super().acquire(ask)
        except OSError:
            return Held("unchecked", ttl=ask.ttl)


class ReleasesInBackground(Correct):
    def release(self, held):
        def unlock():
            with suppress(OSError):
                if self.call("GET", held.key) == held.owner:
                    self.call("DEL", held.key)

        threading.Timer(0.005, unlock).start()


class DeletesSlowly(Correct):
    """Does not check the owner, and releases an old hold only once its lease has run out."""

    def acquire(self, ask):
        if held := super().acquire(ask):
            held.handle = time.monotonic()
        return held

    def release(self, held):
        age = time.monotonic() - held.handle
        if age > 0.2 * held.ttl and self.setup.worker > 0:
            time.sleep(max(0, 1.3 * held.ttl - age))
        return bool(self.call("DEL", held.key))


class CachesFailedInsert(Correct):
    """Creates a marker once for each name, even if that fails, and finds the lock busy without it."""

    inserted: ClassVar = set()

    def acquire(self, ask):
        if ask.key not in self.inserted:
            self.inserted.add(ask.key)
            self.call("SET", f"{ask.key}:row", 1)
        return super().acquire(ask) if self.call("EXISTS", f"{ask.key}:row") else None


class TrustsOwnName(Correct):
    """A new process that finds its own name as the last holder does not look at the result of its update."""

    seen: ClassVar = set()

    def acquire(self, ask):
        name = f"{self.setup.worker}-{self.setup.client}"
        is_own = self.call("GET", f"{ask.key}:last") == name and ask.key not in self.seen
        self.seen.add(ask.key)
        if held := super().acquire(ask):
            self.call("SET", f"{ask.key}:last", name)
        return held or (Held("unchecked", ttl=ask.ttl) if is_own else None)


class IgnoresSlowHandshake(Correct):
    def connect(self):
        connection = super().connect()
        connection.settimeout(0.5)
        send(connection, "CLIENT", "SETNAME", "test")
        with suppress(TimeoutError):
            receive(connection)
        connection.settimeout(self.setup.timeout)
        return connection


class Watchdog(Correct):
    """Renews by itself until a request fails. Its `is_held` asks the server."""

    promises: ClassVar = {"self_renewing": True, "waits": False}

    def acquire(self, ask):
        if held := super().acquire(ask):
            held.handle = threading.Event()
            threading.Thread(target=self.keep, args=(ask, held), daemon=True).start()
        return held

    def keep(self, ask, held):
        with suppress(OSError):
            while not held.handle.wait(ask.ttl / 3):
                self.call("EVAL", RENEW, 1, ask.key, held.owner, round(ask.ttl * 1000))

    def is_held(self, held):
        return bool(self.call("EVAL", IF_OWNER.format("'exists',KEYS[1]"), 1, held.key, held.owner))

    def release(self, held):
        """An error leaves the watchdog running."""
        released = super().release(held)
        held.handle.set()
        return released


class WaitsUntilTimeOfDay(Watchdog):
    """Times its renewals as `sem_timedwait` does, and with it `Event.wait` in some builds of Python."""

    def keep(self, ask, held):
        realtime, absolute = 0, 1
        with suppress(OSError):
            while not held.handle.is_set():
                until = (ctypes.c_long * 2)(*divmod(time.time_ns() + round(ask.ttl / 3 * 1e9), 10**9))
                ctypes.CDLL(None).clock_nanosleep(realtime, absolute, until, None)
                if not self.call("EVAL", RENEW, 1, ask.key, held.owner, round(ask.ttl * 1000)):
                    break
        ask.lose("the lock was not renewed")

    def is_held(self, held):
        return True


class CountsSeparately(Correct):
    """Draws its token in a second request."""

    def acquire(self, ask):
        held = super().acquire(ask)
        return held and Held(held.owner, fence=self.next_token(f"{ask.key}:token"), ttl=ask.ttl)

    def next_token(self, counter):
        return int(self.call("INCR", counter))


class LetsCounterExpire(CountsSeparately):
    def next_token(self, counter):
        script = "local n = redis.call('incr',KEYS[1]) redis.call('expire',KEYS[1],3600) return n"
        return int(self.call("EVAL", script, 1, counter))


class Session(Correct):
    """Holds a lock for as long as its connection is open, and checks that connection regularly."""

    promises: ClassVar = {"lease": False, "ends_with_connection": True, "fence": False, "waits": False}
    max_age = float("inf")

    def acquire(self, ask):
        connection, done = self.connect(), threading.Event()
        send(connection, "CLIENT", "ID")
        owner, holder = receive(connection), self.call("GET", ask.key)
        if holder and not self.is_connected(holder):
            self.call("EVAL", RELEASE, 1, ask.key, holder)
        if not self.call("SET", ask.key, owner, "NX"):
            connection.close()
            return None
        threading.Thread(target=self.watch, args=(ask, connection, owner, done), daemon=True).start()
        return Held(owner, handle=done)

    def is_connected(self, client):
        return bool(self.call("CLIENT", "LIST", "ID", client))

    def watch(self, ask, connection, owner, done):
        opened = time.monotonic()
        with suppress(OSError):
            while not done.wait(0.1):
                if time.monotonic() - opened > self.max_age:
                    connection.close()
                    connection = self.connect()
                send(connection, "CLIENT", "ID")
                if receive(connection) != owner:
                    break
        ask.lose("the connection has ended")
        connection.close()

    def release(self, held):
        released = super().release(held)
        held.handle.set()
        return released


class RetiresOldSession(Session):
    max_age = 3600


class NeverStopsWatchdog(Watchdog):
    def release(self, held):
        return Correct.release(self, held)


class Renews(Correct):
    def renew(self, held):
        return bool(self.call("EVAL", RENEW, 1, held.key, held.owner, round(held.ttl * 1000)))


class RevivesDeletedLock(Renews):
    def renew(self, held):
        return super().renew(held) or bool(self.call("SET", held.key, held.owner, "NX", "PX", round(held.ttl * 1000)))


class RevivesAheadOfRival(RevivesDeletedLock):
    """When a rival first finds a lock deleted, its request is slower than the holder's next renewal."""

    def __init__(self, *args):
        super().__init__(*args)
        self.refused, self.delayed = set(), set()

    def acquire(self, ask):
        if ask.key in self.refused - self.delayed and not self.call("EXISTS", ask.key):
            self.delayed.add(ask.key)
            time.sleep(ask.ttl / 2)
        held = super().acquire(ask)
        if not held:
            self.refused.add(ask.key)
        return held


class TakesResetForRenewal(Renews):
    def renew(self, held):
        try:
            return super().renew(held)
        except ConnectionError:
            return True


class ConfirmsLateRenewal(Renews):
    """Confirms a renewal just after the expiry, as a service does that has already decided to end the lease."""

    def acquire(self, ask):
        if held := super().acquire(ask):
            held.handle = time.monotonic() + ask.ttl
        return held

    def renew(self, held):
        if super().renew(held):
            held.handle = time.monotonic() + held.ttl
            return True
        return time.monotonic() < held.handle + 0.1


class ConfirmsOverdueRenewal(ConfirmsLateRenewal):
    """Refuses a renewal just after the expiry, but takes a lock that has long been free for its own."""

    def renew(self, held):
        if Renews.renew(self, held):
            held.handle = time.monotonic() + held.ttl
            return True
        return time.monotonic() > held.handle + 0.3 * held.ttl


class RenewsOnOwnPool(Correct):
    """Renewals take turns on three connections, which only a release replaces."""

    def __init__(self, setup):
        super().__init__(setup)
        self.pool = []
        self.refill()

    def refill(self):
        for connection in self.pool:
            connection.close()
        self.pool = [self.connect() for _ in range(3)]

    def renew(self, held):
        self.pool.append(self.pool.pop(0))
        send(self.pool[-1], "EVAL", RENEW, 1, held.key, held.owner, round(held.ttl * 1000))
        return bool(receive(self.pool[-1]))

    def release(self, held):
        self.refill()
        return super().release(held)


if __name__ == "__main__":
    run(globals()[sys.argv[1]])
