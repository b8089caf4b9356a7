"""The worker of the `kubernetes` system. `--param bug=NAME` selects one of the wrong clients in BUGS."""

from __future__ import annotations

import math
import secrets
import time
from datetime import UTC, datetime

from fencepost_worker import Acquire, Held, Lock, Setup, choose, run
from kubernetes_api import Lease, Leases, lease_name


class Patch(Leases):
    """Writes with a merge patch, which has no resourceVersion and so always succeeds."""

    def write(self, lease: Lease, **changes: object) -> bool:
        return self.request("PATCH", lease["metadata"]["name"], {"spec": changes}) is not None


class RetryOnConflict(Leases):
    """After a conflict, repeats its own update on the new version without checking the holder again."""

    def update_own(self, name: str, identity: str, **changes: object) -> bool:
        lease = self.read(name)
        if not lease or lease["spec"].get("holderIdentity") != identity:
            return False
        while lease and not self.write(lease, **changes):
            lease = self.read(name)
        return lease is not None


class DeleteOnRelease(Leases):
    """Releases by deleting the Lease, without preconditions."""

    def release(self, name: str, identity: str) -> bool:
        lease = self.read(name)
        return bool(lease and lease["spec"].get("holderIdentity") == identity and self.request("DELETE", name))


class WallClock(Leases):
    """Compares renewTime, which is from the holder's clock, with its own clock."""

    def is_free(self, lease: Lease) -> bool:
        spec = lease["spec"]
        renewed = datetime.strptime(spec["renewTime"], "%Y-%m-%dT%H:%M:%S.%fZ").replace(tzinfo=UTC)
        return not spec.get("holderIdentity") or bool(time.time() - renewed.timestamp() > spec["leaseDurationSeconds"])


BUGS: dict[str, type[Leases]] = {
    "patch": Patch,
    "retry-on-conflict": RetryOnConflict,
    "delete-on-release": DeleteOnRelease,
    "wall-clock": WallClock,
}


class LeaseLock(Lock):
    def __init__(self, setup: Setup) -> None:
        super().__init__(setup)
        client: type[Leases] = choose(setup.params, "bug", BUGS, Leases)
        self.leases: Leases = client(setup.params["kubeconfig"], setup.timeout)

    def acquire(self, ask: Acquire) -> Held | None:
        identity, seconds = secrets.token_hex(4), math.ceil(ask.ttl or 1)
        token = self.leases.acquire(lease_name(ask.key), identity, seconds)
        return None if token is None else Held(identity, token, seconds)

    def renew(self, held: Held) -> bool:
        return self.leases.renew(lease_name(held.key), held.owner)

    def release(self, held: Held) -> bool:
        return self.leases.release(lease_name(held.key), held.owner)


if __name__ == "__main__":
    run(LeaseLock)
