"""Fenced stores on Redis. Usage: redis_stores.py NAME [--with-lock]

A name that starts with `Ok` is correct, and each of the others has one bug.
"""

import struct
import sys
from contextlib import suppress
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[4]
sys.path += [str(REPOSITORY / "workloads/kits/python"), str(REPOSITORY / "scenarios/controls")]

from client import Connection, Right
from fencepost_worker import NoEffect, Rejected, Store, run

# Lua rounds large numbers, so the script compares tokens as text of equal length.
SCRIPT = """if (redis.call('GET', KEYS[1]) or '') > ARGV[1] then return 'stale' end
redis.call('SET', KEYS[1], ARGV[1], unpack(ARGV, 3))
if ARGV[2] ~= '' then redis.call('SET', KEYS[2], ARGV[2]) end
return redis.call('GET', KEYS[2])"""


class Ok(Store):
    expiry = ()

    def call(self, *command):
        connection = Connection(self.setup.store_address(), self.setup.timeout)
        with connection.sock, connection.file:
            return connection.ask(command)[0]

    def fence(self, held):
        return f"highest:{held.key}"

    def token(self, held):
        return f"{held.fence:020}"

    def fenced(self, held, value=""):
        reply = self.call("EVAL", SCRIPT, 2, self.fence(held), f"value:{held.key}", self.token(held), value, *self.expiry)
        if reply == "stale":
            raise Rejected
        return reply

    def read(self, held):
        return self.fenced(held)

    def write(self, held, value):
        self.fenced(held, value)


class OkWithoutReconnect(Ok):
    """After a connection error, every call of its process fails."""

    def __init__(self, setup):
        super().__init__(setup)
        self.connection = Connection(setup.store_address(), setup.timeout)

    def call(self, *command):
        return self.connection.ask(command)[0]


class OkErrorForOldToken(Ok):
    def write(self, held, value):
        try:
            self.fenced(held, value)
        except Rejected:
            raise RuntimeError("old token") from None


class UnfencedRead(Ok):
    def read(self, held):
        return self.call("GET", f"value:{held.key}")


class OkBlind(UnfencedRead):
    blind_writes = True


class RepeatSkipsFence(Ok):
    def write(self, held, value):
        if self.call("GET", f"value:{held.key}") != str(value):
            self.fenced(held, value)


class UnchangedSkipsFence(OkBlind):
    def write(self, held, value):
        if self.read(held) != str(value):
            self.fenced(held, value)


class CheckThenWrite(Ok):
    def write(self, held, value):
        self.fenced(held)
        self.call("SET", f"value:{held.key}", value)


class WriteThenCheck(Ok):
    def write(self, held, value):
        self.call("SET", f"value:{held.key}", value)
        self.fenced(held)


class OneFenceForAll(Ok):
    def fence(self, held):
        return "highest"


class FloatToken(Ok):
    def token(self, held):
        return f"{struct.unpack('f', struct.pack('f', held.fence))[0]:020.0f}"


class WrappingToken(Ok):
    def token(self, held):
        return f"{held.fence % 2**31:020}"


class FenceLastsADay(Ok):
    expiry = ("EX", 24 * 3600)


class FailsOpen(Ok):
    def write(self, held, value):
        try:
            self.fenced(held, value)
        except OSError:
            self.call("SET", f"value:{held.key}", value)


class FirstReadLowersFence(Ok):
    """If there is no value yet, the read creates the fence without a check."""

    def read(self, held):
        if self.call("GET", f"value:{held.key}") is None:
            self.call("SET", self.fence(held), self.token(held))
        return self.fenced(held)


class DoubleToken(Ok):
    def token(self, held):
        return f"{float(held.fence):020.0f}"


class LostResponseIsNoEffect(Ok):
    def write(self, held, value):
        try:
            self.fenced(held, value)
        except OSError as error:
            raise NoEffect(str(error)) from error


class SwallowsError(Ok):
    def write(self, held, value):
        with suppress(RuntimeError):
            self.fenced(held, value)


class UnchangedIsRejected(Ok):
    def write(self, held, value):
        if self.fenced(held) == str(value):
            raise Rejected
        self.fenced(held, value)


class RacyOtherWrite(Ok):
    other_writes = ("racy",)
    racy = CheckThenWrite.write


class OkOwnEpoch(Ok):
    """It ignores the lock's tokens, and numbers its holders in the order in which they begin."""

    def begin(self, held):
        self.epochs = {**getattr(self, "epochs", {}), held.key: self.call("INCR", f"epoch:{held.key}")}

    def token(self, held):
        return f"{self.epochs[held.key]:020}"


class OkFinalWrite(Ok):
    """A write raises the fence above its own token."""

    final_writes = ("write",)

    def write(self, held, value):
        script = """if (redis.call('GET', KEYS[1]) or '') > ARGV[1] then return 'stale' end
            redis.call('MSET', KEYS[1], ARGV[1] .. '+', KEYS[2], ARGV[2])"""
        if self.call("EVAL", script, 2, self.fence(held), f"value:{held.key}", self.token(held), value) == "stale":
            raise Rejected


run(Right if "--with-lock" in sys.argv else None, store=globals()[sys.argv[1]])
