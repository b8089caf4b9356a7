"""The worker of the S3 systems. It runs the lock in s3_lock.py, or the variant that `bug` or `release_with` selects."""

from __future__ import annotations

from collections.abc import Mapping
from email.utils import parsedate_to_datetime
from time import time
from typing import Any, ClassVar

from fencepost_worker import Acquire, Held, Lock, Setup, choose, run
from s3_lock import S3Lock, State, Version


class CheckThenPut(S3Lock):
    """Checks that the lock is free and then writes without a condition, as locks did before S3 had conditions."""

    def claim(self, key: str, current: Version, state: State) -> Version | None:
        return self.write(key, state, {})


class UnconditionalTakeover(S3Lock):
    """Has a condition when it takes a free lock, but overwrites an expired one without."""

    def claim(self, key: str, current: Version, state: State) -> Version | None:
        return self.write(key, state, {}) if current.state.owner else super().claim(key, current, state)


class UnconditionalRelease(S3Lock):
    """Checks the owner and then frees the lock without a condition."""

    def release(self, held: Held) -> bool:
        current = self.read_if_owned(held)
        if current:
            self.write(held.key, State(fence=current.state.fence), {})
        return current is not None


class LastModified(S3Lock):
    """Counts the lease from Last-Modified, which is rounded down to a whole second."""

    def is_free(self, key: str, current: Version) -> bool:
        if not current.state.owner:
            return True
        modified = self.bucket.request("HEAD", key, {}, expect=(200,)).headers["Last-Modified"]
        return time() >= parsedate_to_datetime(modified).timestamp() + current.state.ttl


class DeleteThenPut(S3Lock):
    """Deletes an expired lock and then creates its own with If-None-Match. It may delete its successor's lock."""

    def claim(self, key: str, current: Version, state: State) -> Version | None:
        if not current.state.owner:
            return super().claim(key, current, state)
        self.bucket.request("DELETE", key, {}, expect=(204,))
        return self.swap(key, Version(), state)


class ConditionalDelete(S3Lock):
    """Releases with DELETE and If-Match. This is correct only if the server checks the condition."""

    promises: ClassVar[Mapping[str, Any]] = {**S3Lock.promises, "fence": False}

    def acquire(self, ask: Acquire) -> Held | None:
        held = super().acquire(ask)
        if held:
            held.fence = None  # The counter restarts whenever the object is deleted.
        return held

    def release(self, held: Held) -> None:
        """Does not report ownership, because a server may also respond with 204 if the object does not exist."""
        super().release(held)

    def free(self, key: str, current: Version) -> bool:
        return self.bucket.request("DELETE", key, {"If-Match": current.etag}, expect=(204, 404, 409, 412)).status == 204


BUGS: dict[str, type[S3Lock]] = {
    "check-then-put": CheckThenPut,
    "unconditional-takeover": UnconditionalTakeover,
    "unconditional-release": UnconditionalRelease,
    "last-modified": LastModified,
    "delete-then-put": DeleteThenPut,
}
RELEASES: dict[str, type[S3Lock]] = {"put": S3Lock, "delete": ConditionalDelete}


def select(params: Mapping[str, Any]) -> type[S3Lock]:
    correct = choose(params, "release_with", RELEASES, S3Lock)
    if params.get("bug") and correct is not S3Lock:
        raise ValueError("`bug` cannot be combined with `release_with`")
    return choose(params, "bug", BUGS, correct)


class Selected(Lock):
    """Stands in for the selected class, because the parameters arrive only after the worker has started."""

    name = "s3"

    def __new__(cls, setup: Setup) -> Any:
        variant = select(setup.params)
        cls.promises = variant.promises
        return variant(setup)


if __name__ == "__main__":
    run(Selected)
