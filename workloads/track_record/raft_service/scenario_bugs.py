"""Server bugs that a built-in scenario is about. ../bugs.toml says which scenario must catch each."""

import asyncio
import json
import tempfile
import time
import zlib
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from server import ELECTION, PEER_TIMEOUT, Json, Node


class NoExpiry(Node):
    """A lease never expires, so a dead holder keeps its lock."""

    async def expire(self, command: Json) -> None:
        pass


class WallClock(Node):
    """Leases are measured on the wall clock, so a jump ends them early or late."""

    def now(self) -> float:
        return time.time()


class RepeatsExpiry(Node):
    """A leader that was replaced during a pause asks its successor to expire leases that were renewed meanwhile."""

    async def expire(self, command: Json) -> None:
        with suppress(OSError):
            await self.propose(command)
            return
        await asyncio.sleep(ELECTION)
        await self.execute(command)


class AnyQuorum(Node):
    """A server that hears from no leader needs no vote but its own, so both sides of a partition grant locks."""

    is_alone = False

    def campaign(self) -> None:
        self.is_alone = self.leader is not None
        super().campaign()
        if self.is_alone:
            self.leader = self.me
            self.next, self.matched = dict.fromkeys(self.peers, self.last + 1), dict.fromkeys(self.peers, 0)
            self.spawn(self.propose({}))

    def majority(self, own: int, others: dict[int, int]) -> int:
        return own if self.is_alone else super().majority(own, others)


class ChecksBeforeCommit(Node):
    """The leader checks that a lock is free only before it logs a grant, so a slow commit lets a second grant in."""

    def apply(self, command: Json) -> int:
        if command["op"] == "acquire" and not self.token_of(command):
            self.locks.pop(command["lock"], None)
        return super().apply(command)


class CounterInMemory(Node):
    """A restarted server counts only the grants that it has seen since, so tokens go back."""

    def take_over(self) -> None:
        super().take_over()
        if self.has_restarted:
            self.counter = 0

    def recover(self) -> None:
        super().recover()
        self.has_restarted = self.last > 0


class IgnoresDiskError(Node):
    """A leader that cannot write its log acknowledges the request all the same, so it forgets its grants."""

    async def propose(self, command: Json) -> int:
        if self.ready and not self.can_write():
            self.counter += 1
            return self.counter
        return await super().propose(command)

    def can_write(self) -> bool:
        try:
            with tempfile.TemporaryFile(dir=self.data, buffering=0) as probe:
                probe.write(b"probe")
        except OSError:
            return False
        return True

    def write(self, name: str, rows: list[Any], append: bool = False, sync: bool = True) -> None:
        if self.can_write():
            super().write(name, rows, append, sync)


class ShrinksQuorum(AnyQuorum):
    """A leader also stops counting peers that do not respond, so it goes on granting on the small side of a partition."""

    async def send_entries(self, peer: int) -> None:
        await super().send_entries(peer)
        self.last_response = time.monotonic()

    def take_over(self) -> None:
        super().take_over()
        self.last_response = time.monotonic()

    def tick(self) -> None:
        if self.ready and time.monotonic() > self.last_response + PEER_TIMEOUT:
            self.is_alone = True
            self.advance()
        super().tick()


class PatientFollowers(Node):
    """This is no bug. Followers wait 2 s longer for their leader, so that it can restart before an election."""

    def delay_election(self) -> None:
        super().delay_election()
        if self.leader is not None:
            self.election_at += 2


class ResumesLeadership(PatientFollowers):
    """A restarted leader resumes its term without an election. That is safe only if its disk has lost nothing."""

    def take_over(self) -> None:
        super().take_over()
        self.write("led", [self.term])

    async def run(self) -> None:
        if self.read("led") == [self.term]:
            self.say(f"resumes its term, with log to {self.last}")
            self.leader = self.me
            self.next = dict.fromkeys(self.peers, self.last + 1)
            self.spawn(self.propose({}))
        await super().run()


class RefusesDamage(PatientFollowers):
    """This is no bug. Each record has a checksum, and a server with a damaged record does not start."""

    def checksum(self, row: object) -> int:
        return zlib.crc32(json.dumps(row).encode())

    def write(self, name: str, rows: list[Any], append: bool = False, sync: bool = True) -> None:
        super().write(name, [[self.checksum(row), row] for row in rows], append, sync)

    def records(self, name: str) -> Iterator[Any]:
        """Raises ValueError at the first damaged record."""
        path = self.data / name
        for line in path.read_bytes().splitlines() if path.exists() else []:
            checksum, row = json.loads(line)
            if checksum != self.checksum(row):
                raise ValueError(f"{name} has a damaged record")
            yield row

    def read(self, name: str) -> list[Any]:
        return list(self.records(name))


class TruncatesAtDamage(RefusesDamage, ResumesLeadership):
    """A damaged record is mistaken for a torn last write. The leader drops it and all later ones, and goes on leading."""

    def records(self, name: str) -> Iterator[Any]:
        with suppress(ValueError):
            yield from super().records(name)
