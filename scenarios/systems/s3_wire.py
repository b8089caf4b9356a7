"""A minimal S3 client for the workers: path-style requests over HTTP, signed with Signature Version 4."""

import hashlib
import hmac
import time
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPMessage
from urllib.parse import quote

from fencepost_worker import NoEffect, Setup


@dataclass(frozen=True)
class Response:
    status: int
    headers: HTTPMessage
    body: bytes


class Bucket:
    """The bucket that the system's parameters name. Each request has its own connection and is never retried."""

    def __init__(self, setup: Setup) -> None:
        self.setup = setup

    def request(
        self, method: str, key: str, headers: dict[str, str], body: bytes = b"", *, query: str = "", expect: tuple[int, ...]
    ) -> Response:
        """Raises an error if the status is not in `expect`. The `query` must be sorted and percent-encoded."""
        path = quote(f"/{self.setup.params['bucket']}/{key}")
        target = f"{path}?{query}" if query else path
        with closing(HTTPConnection(*self.setup.address(), timeout=self.setup.timeout)) as connection:
            try:
                connection.connect()
            except OSError as error:
                raise NoEffect(f"cannot connect: {error}") from error
            connection.request(method, target, body or None, headers | self.sign(method, path, query, body))
            raw = connection.getresponse()
            response = Response(raw.status, raw.headers, raw.read())
        if response.status not in expect:
            raise RuntimeError(f"{method} {path}: {response.status} {response.body.decode(errors='replace')}")
        return response

    def sign(self, method: str, path: str, query: str, body: bytes) -> dict[str, str]:
        """Returns the headers that authenticate a request."""
        params = self.setup.params
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        digest = hashlib.sha256(body).hexdigest()
        headers = {"host": self.setup.endpoints[0], "x-amz-content-sha256": digest, "x-amz-date": now}
        names = ";".join(headers)
        lines = [method, path, query, *(f"{name}:{value}" for name, value in headers.items()), "", names, digest]
        scope = f"{now[:8]}/{params['region']}/s3/aws4_request"
        text = f"AWS4-HMAC-SHA256\n{now}\n{scope}\n" + hashlib.sha256("\n".join(lines).encode()).hexdigest()
        signature = f"AWS4{params['secret_key']}".encode()
        for part in [*scope.split("/"), text]:
            signature = hmac.digest(signature, part.encode(), "sha256")
        fields = f"Credential={params['access_key']}/{scope}, SignedHeaders={names}, Signature={signature.hex()}"
        return headers | {"authorization": f"AWS4-HMAC-SHA256 {fields}"}
