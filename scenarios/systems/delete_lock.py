"""The `delete` hook of the systems in this folder. It removes a lock as an operator would, whoever holds it.

A library may add a prefix or a suffix to the lock's name, and may keep longer keys next to the lock, such as a queue.
The script therefore deletes the shortest key that contains the name. If several are equally short, it deletes them all.
If there is none, it fails, because the harness takes the hook's success as proof that the hold has ended.
"""

from __future__ import annotations

import argparse
import json
import re
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, Protocol, cast
from urllib.parse import quote
from xml.etree import ElementTree

import mongodb_lock
from fencepost_worker import Setup
from kubernetes_api import API, Leases
from nats import Nats
from s3_wire import Bucket

TIMEOUT_SECONDS = 4


@dataclass(frozen=True)
class Key:
    name: str
    container: str
    """The namespace, collection or bucket that has the key."""


class Service(Protocol):
    def list_keys(self) -> Iterator[Key]: ...

    def delete(self, key: Key) -> None: ...


class Kubernetes:
    """Works like `kubectl delete lease`, in any namespace."""

    def __init__(self, setup: Setup) -> None:
        cluster = {"server": f"https://{setup.endpoints[0]}", "certificate-authority-data": setup.params["ca_base64"]}
        config = {"clusters": [{"cluster": cluster}], "users": [{"user": {"token": setup.params["token"]}}]}
        self.leases = Leases(json.dumps(config), setup.timeout)

    def list_keys(self) -> Iterator[Key]:
        listing = self.leases.request("GET", "", collection=f"{API}/leases")
        for lease in listing["items"] if listing else []:
            yield Key(lease["metadata"]["name"], lease["metadata"]["namespace"])

    def delete(self, key: Key) -> None:
        if self.leases.request("DELETE", key.name, collection=f"{API}/namespaces/{key.container}/leases") is None:
            raise RuntimeError(f"the Lease {key.name} is missing or has changed")


FIELD_VALUES = {"$map": {"input": {"$objectToArray": "$$ROOT"}, "in": "$$this.v"}}
"""A MongoDB expression for the values of a document's top-level fields."""


class MongoDB:
    """Works like `deleteMany`, in any collection. Libraries keep the name in different fields, so any string is a key."""

    def __init__(self, setup: Setup) -> None:
        self.setup = setup

    def list_keys(self) -> Iterator[Key]:
        list_collections = {"listCollections": 1, "nameOnly": True, "filter": {"type": "collection"}}
        pipeline = [
            {"$project": {"_id": 0, "name": FIELD_VALUES}},
            {"$unwind": "$name"},
            {"$match": {"$expr": {"$eq": [{"$type": "$name"}, "string"]}}},
        ]
        # The cursor is never continued, so its first batch must hold every result.
        cursor = {"batchSize": 1_000_000}

        for database in self.request("admin", {"listDatabases": 1, "nameOnly": True}) - {"admin", "config", "local"}:
            for collection in self.request(database, list_collections):
                for name in self.request(database, {"aggregate": collection, "pipeline": pipeline, "cursor": cursor}):
                    yield Key(name, f"{database}.{collection}")

    def delete(self, key: Key) -> None:
        database, collection = key.container.split(".", 1)
        query = {"$expr": {"$in": [{"$literal": key.name}, FIELD_VALUES]}}
        self.request(database, {"delete": collection, "deletes": [{"q": query, "limit": 0}]})

    def request(self, database: str, command: dict[str, Any]) -> set[str]:
        """Returns the values of the response's fields that are called `name`."""
        response = mongodb_lock.send(self.setup, {**command, "$db": database})
        if errors := bson_strings(response, b"errmsg"):
            raise RuntimeError("; ".join(errors))
        return bson_strings(response, b"name")


def bson_strings(bson: bytes, field: bytes) -> set[str]:
    """Finds the string fields with this name at any depth. Each has the type 2, its name, a length and its text."""
    return {text.decode() for text in re.findall(b"\x02" + field + b"\0.{4}(.*?)\0", bson, re.DOTALL)}


class JetStream:
    """Works like `nats kv del`, in any bucket."""

    def __init__(self, setup: Setup) -> None:
        self.client = cast(Any, Nats(setup))  # nats.py has no type annotations.
        self.client.open()

    def list_keys(self) -> Iterator[Key]:
        for stream in self.request("$JS.API.STREAM.NAMES")["streams"] or []:
            state = self.request(f"$JS.API.STREAM.INFO.{stream}", json.dumps({"subjects_filter": "$KV.>"}))["state"]
            for subject in state.get("subjects", []):
                _, bucket, name = subject.split(".", 2)
                yield Key(name, bucket)

    def delete(self, key: Key) -> None:
        self.request(f"$KV.{key.container}.{key.name}", KV_Operation="DEL")

    def request(self, subject: str, body: str = "", **headers: str) -> dict[str, Any]:
        response: dict[str, Any] = self.client.ask(subject, body, **headers)
        if "error" in response:
            raise RuntimeError(f"{subject}: {response['error']['description']}")
        return response


class S3:
    """Works like `aws s3 rm`, in the bucket that the parameters name."""

    def __init__(self, setup: Setup) -> None:
        self.bucket = Bucket(setup)
        self.bucket_name: str = setup.params["bucket"]

    def list_keys(self) -> Iterator[Key]:
        last_name = ""
        while True:
            response = self.bucket.request("GET", "", {}, query=f"marker={quote(last_name, safe='')}", expect=(200,))
            page = ElementTree.fromstring(response.body)
            for element in page.findall("{*}Contents/{*}Key"):
                last_name = element.text or ""
                yield Key(last_name, self.bucket_name)
            if page.findtext("{*}IsTruncated") != "true":
                return

    def delete(self, key: Key) -> None:
        self.bucket.request("DELETE", key.name, {}, expect=(200, 204))


SERVICES: dict[str, Callable[[Setup], Service]] = {
    "kubernetes": Kubernetes,
    "mongodb": MongoDB,
    "nats": JetStream,
    "s3": S3,
}


def delete_lock(service: Service, lock: str) -> None:
    matches = [key for key in service.list_keys() if lock in key.name]
    if not matches:
        sys.exit(f"no key contains the lock's name, {lock}")

    shortest = min(len(key.name) for key in matches)
    for key in matches:
        if len(key.name) == shortest:
            service.delete(key)
            print(f"deleted {key.name} from {key.container}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("service", choices=SERVICES)
    parser.add_argument("address", help="the server, as HOST:PORT")
    parser.add_argument("lock", help="the name that the worker was given")
    parser.add_argument("params", nargs="*", default=[], metavar="NAME=VALUE", help="such as a bucket or credentials")
    args = parser.parse_args()

    setup = Setup(
        system=args.service,
        endpoints=(args.address,),
        params=dict(param.split("=", 1) for param in args.params),
        ttl=None,
        timeout=TIMEOUT_SECONDS,
        worker=0,
        client=0,
        seed=0,
        lose=lambda _reason: None,
    )
    delete_lock(SERVICES[args.service](setup), args.lock)


if __name__ == "__main__":
    main()
