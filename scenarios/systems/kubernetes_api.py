"""A lock on a Kubernetes Lease that follows client-go's rules, with only the standard library."""

from __future__ import annotations

import base64
import json
import re
import ssl
import threading
import time
from datetime import UTC, datetime
from http import HTTPStatus
from http.client import HTTPException, HTTPSConnection
from typing import Any
from urllib.parse import urlsplit

from fencepost_worker import NoEffect

Lease = dict[str, Any]
API = "/apis/coordination.k8s.io/v1"
PATH = f"{API}/namespaces/default/leases"

FIRST_SEEN: dict[str, tuple[str, float]] = {}
"""The latest version of each Lease, and when this process first saw it."""


def lease_name(key: str) -> str:
    """Kubernetes allows only lower-case letters, digits, dots and dashes."""
    return re.sub(r"[^a-z0-9.-]", "-", key.lower())


def timestamp() -> str:
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


class Leases:
    """Every write carries the resourceVersion that was read, so the API server refuses it if the Lease has changed."""

    def __init__(self, kubeconfig: str, timeout: float) -> None:
        config = json.loads(kubeconfig)
        cluster = config["clusters"][0]["cluster"]
        self.host, self.timeout = urlsplit(cluster["server"]).netloc, timeout
        self.token = config["users"][0]["user"]["token"]
        self.tls = ssl.create_default_context(cadata=base64.b64decode(cluster["certificate-authority-data"]).decode())
        self.idle: list[HTTPSConnection] = []
        self.guard = threading.Lock()

    def request(self, method: str, name: str, body: Lease | None = None, *, collection: str = PATH) -> Lease | None:
        """Returns None if the Lease is missing or has changed. After an exception the outcome is unknown."""
        with self.guard:
            connection = self.idle.pop() if self.idle else HTTPSConnection(self.host, timeout=self.timeout, context=self.tls)
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        try:
            connection.request(method, f"{collection}/{name}".rstrip("/"), json.dumps(body) if body else None, headers)
            response = connection.getresponse()
            text = response.read().decode()
        except BaseException:
            connection.close()
            raise
        with self.guard:
            self.idle.append(connection)
        if response.status in (HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT):
            return None
        if response.status >= HTTPStatus.MULTIPLE_CHOICES:
            raise ConnectionError(f"{method} {name}: {response.status} {text}")
        result: Lease = json.loads(text)
        return result

    def read(self, name: str) -> Lease | None:
        return self.request("GET", name)

    def write(self, lease: Lease, **changes: object) -> bool:
        # Without the uid, the API server would create a Lease that has been deleted again.
        metadata = {field: lease["metadata"][field] for field in ("name", "uid", "resourceVersion")}
        body = {"metadata": metadata, "spec": {**lease["spec"], **changes}}
        return self.request("PUT", metadata["name"], body) is not None

    def is_free(self, lease: Lease) -> bool:
        """Clocks differ, so renewTime is not compared with ours. A Lease expires if we see no change for its duration."""
        name, version, now = lease["metadata"]["name"], lease["metadata"]["resourceVersion"], time.monotonic()
        seen = FIRST_SEEN.get(name)
        if seen is None or seen[0] != version:
            seen = FIRST_SEEN[name] = (version, now)
        return not lease["spec"].get("holderIdentity") or bool(now - seen[1] >= lease["spec"]["leaseDurationSeconds"])

    def acquire(self, name: str, identity: str, seconds: int) -> int | None:
        """Makes one attempt, and returns the fencing token if it succeeds."""
        try:
            lease = self.read(name)
        except (OSError, HTTPException) as error:
            raise NoEffect(f"the Lease could not be read: {error}") from error
        spec = {"holderIdentity": identity, "leaseDurationSeconds": seconds, "renewTime": timestamp()}
        if lease is None:
            return 1 if self.request("POST", "", {"metadata": {"name": name}, "spec": spec}) else None
        transitions: int = lease["spec"].get("leaseTransitions", 0) + 1
        return transitions + 1 if self.is_free(lease) and self.write(lease, **spec, leaseTransitions=transitions) else None

    def update_own(self, name: str, identity: str, **changes: object) -> bool:
        """Returns False if another client holds the Lease. A conflict can come from our own renewal, so it reads again."""
        while (lease := self.read(name)) and lease["spec"].get("holderIdentity") == identity:
            if self.write(lease, **changes):
                return True
        return False

    def renew(self, name: str, identity: str) -> bool:
        return self.update_own(name, identity, renewTime=timestamp())

    def release(self, name: str, identity: str) -> bool:
        """Keeps the object, because the fencing token would restart without it."""
        return self.update_own(name, identity, holderIdentity="")
