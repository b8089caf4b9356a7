"""The error paths of the workers in scenarios/systems/, against scripted responses."""

import base64
import socket
import unittest
from importlib import import_module
from typing import Any
from unittest.mock import Mock

kit = import_module("fencepost_worker")
ACQUIRE = kit.Acquire(key="L0", ttl=1.0, wait=0.0)
WRONG_REVISION = {"error": {"err_code": 10071}}


def mariadb(*responses: object) -> Any:
    lock = import_module("mariadb").MariaDb(Mock(timeout=1.0))
    lock.wire = Mock(ask=Mock(side_effect=responses))
    return lock


def nats(*responses: object) -> Any:
    lock = import_module("nats").Nats(Mock())
    lock.wire, lock.bucket, lock.ask = Mock(), "bucket", Mock(side_effect=responses)
    return lock


def entry(revision: int, owner: bytes) -> object:
    return {"message": {"seq": revision, "data": base64.b64encode(owner).decode()}}


class ErrorPaths(unittest.TestCase):
    def test_a_timeout_reports_the_loss_before_it_closes_the_connection(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as server:
            open_at_loss: list[bool] = []

            def closed(_reason: str) -> None:
                open_at_loss.append(wire.sock.send(b"?") == 1)

            setup = Mock(timeout=0.05, address=server.getsockname)
            wire = import_module("wire").Wire(setup, lambda w: w.exactly(1), closed)
            self.assertRaises(TimeoutError, wire.ask, b"?")
            self.assertEqual(open_at_loss, [True])

    def test_mariadb_does_not_take_null_for_busy(self) -> None:
        self.assertIsNone(mariadb("0").acquire(ACQUIRE))
        self.assertRaises(RuntimeError, mariadb(None).acquire, ACQUIRE)

    def test_mariadb_ends_the_session_if_a_release_fails(self) -> None:
        lock = mariadb(b"\xff" + b" " * 8 + b"interrupted")
        self.assertRaises(RuntimeError, lock.release, kit.Held("me", handle=lock.wire))
        lock.wire.close.assert_called()

    def test_skip_locked_ends_the_session_if_a_release_fails(self) -> None:
        wire = Mock(ended=False, ask=Mock(side_effect=RuntimeError))
        job = import_module("skip_locked").Job(Mock(params={}))
        self.assertRaises(RuntimeError, job.release, kit.Held("me", handle=[wire]))
        wire.close.assert_called()

    def test_nats_still_holds_the_lock_after_a_lost_renewal_response(self) -> None:
        held = kit.Held("me", handle=1)
        self.assertTrue(nats(WRONG_REVISION, entry(2, b"me"), {"seq": 3}).renew(held))
        self.assertFalse(nats(WRONG_REVISION, entry(4, b"rival")).release(held))

    def test_nats_does_not_reuse_the_revision_of_a_release(self) -> None:
        held = kit.Held("me", handle=1)
        self.assertTrue(nats({"seq": 2}).release(held))
        self.assertEqual(held.handle, 1)

    def test_nats_does_not_take_a_failed_read_for_busy(self) -> None:
        unavailable = {"error": {"err_code": 10008, "description": "unavailable"}}
        self.assertRaises(RuntimeError, nats(WRONG_REVISION, unavailable, WRONG_REVISION).acquire, ACQUIRE)

    def test_consul_does_not_return_the_token_of_another_session(self) -> None:
        lock = import_module("consul").Consul(Mock())
        lock.call = Mock(side_effect=[{"ID": "mine"}, True, [{"Session": "rival", "LockIndex": 2}]])
        self.assertRaises(RuntimeError, lock.acquire, ACQUIRE)


if __name__ == "__main__":
    unittest.main()
