"""A lease lock in one S3 object. Every write is conditional, so it succeeds only if the object is still as it was read.

The object is never deleted, because it counts the fencing tokens. It also holds the end of the lease, so
the clients' wall clocks must agree. The fencing token is correct even if they do not.
"""

from __future__ import annotations

import json
import secrets
import time
from collections.abc import Mapping
from dataclasses import asdict, dataclass, replace
from typing import Any, ClassVar

from fencepost_worker import Acquire, Held, Lock, Setup
from s3_wire import Bucket


@dataclass(frozen=True)
class State:
    """The content of the lock object. No two writes are equal, which matters because an ETag hashes the content."""

    owner: str = ""
    fence: int = 0
    ttl: float = 0
    expires: float = 0


@dataclass(frozen=True)
class Version:
    """The lock object as it was read or written. If it does not exist, `etag` is empty."""

    state: State = State()
    etag: str = ""


class S3Lock(Lock):
    promises: ClassVar[Mapping[str, Any]] = {"synchronised_clocks": True}

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        self.bucket = Bucket(setup)

    def acquire(self, ask: Acquire) -> Held | None:
        assert ask.ttl is not None, "the system promises leases"
        current = self.read(ask.key)
        if not self.is_free(ask.key, current):
            return None
        state = State(secrets.token_hex(8), current.state.fence + 1, ask.ttl, time.time() + ask.ttl)
        written = self.claim(ask.key, current, state)
        return Held(state.owner, state.fence, ask.ttl, handle=written) if written else None

    def renew(self, held: Held) -> bool:
        current: Version | None = held.handle
        while current:
            if written := self.swap(held.key, current, replace(current.state, expires=time.time() + current.state.ttl)):
                held.handle = written
                return True
            current = self.read_if_owned(held)
        return False

    def release(self, held: Held) -> bool | None:
        current: Version | None = held.handle
        while current:
            if self.free(held.key, current):
                return True
            current = self.read_if_owned(held)
        return False

    def claim(self, key: str, current: Version, state: State) -> Version | None:
        return self.swap(key, current, state)

    def free(self, key: str, current: Version) -> bool:
        return self.swap(key, current, State(fence=current.state.fence)) is not None

    def is_free(self, key: str, current: Version) -> bool:
        return time.time() >= current.state.expires

    def read_if_owned(self, held: Held) -> Version | None:
        """A failed condition does not prove a loss: a renewal whose response was lost also changes the ETag."""
        current = self.read(held.key)
        return current if current.state.owner == held.owner else None

    def read(self, key: str) -> Version:
        response = self.bucket.request("GET", key, {}, expect=(200, 404))
        if response.status == 404:
            return Version()
        return Version(State(**json.loads(response.body)), response.headers["ETag"])

    def swap(self, key: str, current: Version, state: State) -> Version | None:
        """Returns None if the object has changed. Amazon S3 responds with 409 if another write is in progress."""
        condition = {"If-Match": current.etag} if current.etag else {"If-None-Match": "*"}
        return self.write(key, state, condition)

    def write(self, key: str, state: State, condition: dict[str, str]) -> Version | None:
        body = json.dumps(asdict(state), separators=(",", ":")).encode()
        response = self.bucket.request("PUT", key, condition, body, expect=(200, 404, 409, 412))
        return Version(state, response.headers["ETag"]) if response.status == 200 else None
