"""A lock on a Consul key, with one session per grant (https://developer.hashicorp.com/consul/api-docs/session).

The fencing token is the key's ModifyIndex, which is the Raft index of the write that took the lock. Unlike LockIndex,
it keeps growing if the key is deleted. The parameter `bug` selects one of the faulty clients at the end of this file.
"""

from __future__ import annotations

import json
from contextlib import closing, suppress
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from typing import Any
from urllib.parse import quote

from fencepost_worker import Acquire, Held, Lock, NoEffect, Setup, choose, run


class Consul(Lock):
    """The correct client."""

    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        self.server = (setup.worker + setup.client) % len(setup.endpoints)

    def send(self, method: str, path: str, body: object) -> tuple[int, bytes]:
        with closing(HTTPConnection(*self.setup.address(self.server), timeout=self.setup.timeout)) as connection:
            connection.request(method, f"/v1/{path}", None if body is None else json.dumps(body).encode())
            response = connection.getresponse()
            return response.status, response.read()

    def call(self, method: str, path: str, body: object = None) -> Any:
        """Returns the decoded response, or None for 404. After an error, the next call goes to the next server."""
        try:
            status, data = self.send(method, path, body)
            if status not in (HTTPStatus.OK, HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT):
                raise HTTPException(f"{status}: {data.decode(errors='replace')}")
        except (OSError, HTTPException):
            self.server = (self.server + 1) % len(self.setup.endpoints)
            raise
        return None if status == HTTPStatus.NOT_FOUND else json.loads(data)

    def read(self, key: str) -> dict[str, Any]:
        entries = self.call("GET", f"kv/{quote(key)}")
        return entries[0] if entries else {}

    def session_options(self, ttl: float) -> dict[str, object]:
        # By default a session also ends when its agent fails a health check, which can be long before the TTL.
        # The list of checks has two names, because Consul 1.7 renamed it.
        return {"TTL": f"{round(ttl * 1000)}ms", "LockDelay": "0s", "Checks": [], "NodeChecks": []}

    def destroy(self, session: str) -> None:
        """Frees whatever the session holds. If the request fails, the session expires."""
        with suppress(OSError, HTTPException):
            self.call("PUT", f"session/destroy/{session}")

    def token(self, entry: dict[str, Any]) -> int:
        return int(entry["ModifyIndex"])

    def lock(self, key: str, session: str) -> int | None:
        """Returns the token, or None if the key is taken. A transaction locks and returns the entry in one step."""
        outcome = self.call("PUT", "txn", [{"KV": {"Verb": "lock", "Key": key, "Session": session}}])
        if not outcome.get("Errors"):
            return self.token(outcome["Results"][0]["KV"])
        reason = outcome["Errors"][0]["What"]
        if "already held" in reason or "lock delay" in reason:
            return None
        raise NoEffect(reason)

    def unlock(self, key: str, session: str) -> bool:
        return bool(self.call("PUT", f"kv/{quote(key)}?release={session}"))

    def acquire(self, ask: Acquire) -> Held | None:
        assert ask.ttl is not None, "locks on Consul have a lease"
        try:
            # The read only spares a waiter three writes per attempt.
            if self.read(ask.key).get("Session"):
                return None
            session = self.call("PUT", "session/create", self.session_options(ask.ttl))["ID"]
        except (OSError, HTTPException) as e:
            raise NoEffect(f"the lock was not requested: {e}") from e
        token = None
        try:
            token = self.lock(ask.key, session)
        finally:
            if token is None:
                self.destroy(session)
        return None if token is None else Held(session, token, ask.ttl)

    def renew(self, held: Held) -> bool:
        renewal = f"session/renew/{held.owner}"
        if self.call("PUT", renewal):
            return True

        # A new leader answers 404 for a live session until it has applied its log. A consistent read waits for that.
        is_alive = self.call("GET", f"session/info/{held.owner}?consistent")
        return bool(is_alive and self.call("PUT", renewal))

    def release(self, held: Held) -> bool:
        try:
            return self.unlock(held.key, held.owner)
        finally:
            self.destroy(held.owner)


# Faulty clients. Each differs from the correct one by one bug.


class UncheckedSession(Consul):
    """Reads the token in a second request without comparing `Session`, so it can return the next holder's token."""

    def lock(self, key: str, session: str) -> int | None:
        if not self.call("PUT", f"kv/{quote(key)}?acquire={session}"):
            return None
        return self.token(self.read(key))


class LockIndexToken(Consul):
    """Uses LockIndex as the token of a key that is deleted when its session expires. The count then restarts at 1."""

    def session_options(self, ttl: float) -> dict[str, object]:
        return {**super().session_options(ttl), "Behavior": "delete"}

    def token(self, entry: dict[str, Any]) -> int:
        return int(entry["LockIndex"])


class PlainDelete(Consul):
    """Releases by deleting the key. Consul's locks are advisory, so this also removes another session's lock."""

    def unlock(self, key: str, session: str) -> bool:
        return bool(self.call("DELETE", f"kv/{quote(key)}"))


class UncheckedRenewal(Consul):
    """Takes any response to a renewal for a success, including the 404 for an expired session."""

    def renew(self, held: Held) -> bool:
        super().renew(held)
        return True


CLIENTS: dict[str, type[Consul]] = {
    "": Consul,
    "unchecked-session": UncheckedSession,
    "lock-index": LockIndexToken,
    "plain-delete": PlainDelete,
    "unchecked-renewal": UncheckedRenewal,
}


class Selected(Lock):
    """Stands for the client that the parameter `bug` names."""

    name = "Consul"

    def __new__(cls, setup: Setup) -> Any:
        return choose(setup.params, "bug", CLIENTS, Consul)(setup)


if __name__ == "__main__":
    run(Selected)
