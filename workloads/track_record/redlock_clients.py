"""Model-written Redlock clients: a correct one, and variants with one bug each."""

import secrets
import sys
from collections.abc import Callable
from time import monotonic

from fencepost_worker import Acquire, Held, Lock, Setup, run
from redis import Redis, RedisError

from redis_clients import NO_RETRY, RELEASE, RENEW, millis

Votes = list[bool | None]
"""Whether each server agreed, or None if the request failed."""


class Correct(Lock):
    """Sends each request to every server in turn, and needs a majority of all servers."""

    promises = {"fence": False}  # noqa: RUF012

    def __init__(self, setup: Setup) -> None:
        timeout = millis(setup.ttl) / 1000 / len(setup.endpoints)
        addresses = map(setup.address, range(len(setup.endpoints)))
        self.servers = [
            Redis(host, port, socket_timeout=timeout, socket_connect_timeout=timeout, retry=NO_RETRY)
            for host, port in addresses
        ]

    def vote(self, request: Callable[[Redis], object]) -> Votes:
        votes: Votes = []
        for server in self.servers:
            try:
                votes.append(bool(request(server)))
            except RedisError:
                votes.append(None)
        return votes

    def has_quorum(self, votes: Votes) -> bool:
        return votes.count(True) > len(votes) // 2

    def token(self, owner: str) -> str:
        return owner

    def is_valid(self, ask: Acquire, started: float) -> bool:
        return (monotonic() - started) * 1000 < millis(ask.ttl)

    def acquire(self, ask: Acquire) -> Held | None:
        owner, started = secrets.token_hex(8), monotonic()
        votes = self.vote(lambda server: server.set(ask.key, self.token(owner), nx=True, px=millis(ask.ttl)))
        if self.has_quorum(votes) and self.is_valid(ask, started):
            return Held(owner, ttl=ask.ttl)
        self.unlock(ask.key, owner)
        if None in votes:
            raise ConnectionError("no quorum, and a server that did not respond may keep the key")
        return None

    def extend(self, held: Held) -> Votes:
        return self.vote(lambda server: server.eval(RENEW, 1, held.key, self.token(held.owner), millis(held.ttl)))

    def renew(self, held: Held) -> bool:
        return self.decide(self.extend(held))

    def unlock(self, key: str, owner: str) -> Votes:
        return self.vote(lambda server: server.eval(RELEASE, 1, key, self.token(owner)))

    def release(self, held: Held) -> bool:
        return self.decide(self.unlock(held.key, held.owner))

    def decide(self, votes: Votes) -> bool:
        if not self.has_quorum(votes) and None in votes:
            raise ConnectionError("too few servers responded")
        return self.has_quorum(votes)


class QuorumOfReachable(Correct):
    def has_quorum(self, votes: Votes) -> bool:
        return super().has_quorum([vote for vote in votes if vote is not None])


class ConstantToken(Correct):
    def token(self, owner: str) -> str:
        return "locked"


class RenewOnAnyServer(Correct):
    def renew(self, held: Held) -> bool:
        votes = self.extend(held)
        return any(votes) or self.decide(votes)


class NeedsEveryServer(Correct):
    def vote(self, request: Callable[[Redis], object]) -> Votes:
        return [bool(request(server)) for server in self.servers]


class ElapsedIgnored(Correct):
    def is_valid(self, ask: Acquire, started: float) -> bool:
        ask.stamp()
        return True


CLIENTS: dict[str, type[Lock]] = {
    "correct": Correct,
    "quorum-of-reachable": QuorumOfReachable,
    "constant-token": ConstantToken,
    "renew-on-any-server": RenewOnAnyServer,
    "needs-every-server": NeedsEveryServer,
    "elapsed-ignored": ElapsedIgnored,
}

if __name__ == "__main__":
    run(CLIENTS[sys.argv[1]])
