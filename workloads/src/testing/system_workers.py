"""The error paths of the workers in scenarios/systems/, against scripted responses."""

import base64
import json
import socket
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException
from importlib import import_module
from pathlib import Path
from threading import get_ident
from typing import Any, ClassVar
from unittest.mock import Mock, patch

kit = import_module("fencepost_worker")
ACQUIRE = kit.Acquire(key="L0", ttl=1.0, wait=0.0)
WRONG_REVISION = {"error": {"err_code": 10071}}
SESSION = (200, {"ID": "mine"})
UNTRIED = Path(__file__).resolve().parents[3] / "scenarios/systems/untried"


class OwnershipLost(Exception):
    """Stands for Hazelcast's LockOwnershipLostError."""


def mariadb(*responses: object) -> Any:
    lock = import_module("mariadb").MariaDb(Mock(timeout=1.0))
    lock.wire = Mock(ask=Mock(side_effect=responses))
    return lock


def nats(*responses: object) -> Any:
    lock = import_module("nats").Nats(Mock())
    lock.wire, lock.bucket, lock.ask = Mock(), "bucket", Mock(side_effect=responses)
    return lock


def consul(*responses: tuple[int, object]) -> Any:
    lock = import_module("consul_lock").Consul(Mock(worker=0, client=0, endpoints=["first", "second"]))
    lock.send = Mock(side_effect=[(status, json.dumps(body).encode()) for status, body in responses])
    return lock


def hazelcast(fenced_lock: Mock) -> Any:
    errors = Mock(LockOwnershipLostError=OwnershipLost, IllegalMonitorStateError=OwnershipLost)
    with patch.dict(sys.modules, {"hazelcast": Mock(), "hazelcast.errors": errors}):
        lock = import_module("hazelcast_lock").Fenced(Mock(endpoints=[], timeout=1.0))
    lock.client.cp_subsystem.get_lock.return_value = fenced_lock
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


class ConsulTokens(unittest.TestCase):
    def test_the_token_comes_from_the_write_that_took_the_lock(self) -> None:
        # A later read would see the next holder, and LockIndex is 1 again after the key was deleted.
        locked = {"Results": [{"KV": {"Session": "mine", "LockIndex": 1, "ModifyIndex": 40}}], "Errors": None}
        rival = [{"Session": "rival", "LockIndex": 2, "ModifyIndex": 50}]
        held = consul((404, None), SESSION, (200, locked), (200, rival)).acquire(ACQUIRE)
        self.assertEqual((held.owner, held.fence), ("mine", 40))

    def test_only_a_taken_key_is_busy(self) -> None:
        def refused(reason: str) -> Any:
            return consul((404, None), SESSION, (409, {"Errors": [{"What": reason}]}), (200, True))

        self.assertIsNone(refused('failed to lock key "L0", lock is already held').acquire(ACQUIRE))
        self.assertRaises(kit.NoEffect, refused('invalid session "mine"').acquire, ACQUIRE)

    def test_an_uncertain_acquire_destroys_its_session_on_the_next_server(self) -> None:
        lock = consul((404, None), SESSION, (500, "leadership lost while committing log"), (200, True))
        self.assertRaises(HTTPException, lock.acquire, ACQUIRE)
        lock.send.assert_called_with("PUT", "session/destroy/mine", None)
        self.assertEqual(lock.server, 1)

    def test_an_expired_session_is_not_renewed(self) -> None:
        self.assertFalse(consul((404, None), (200, [])).renew(kit.Held("mine")))

    def test_a_session_that_a_new_leader_has_not_loaded_is_renewed(self) -> None:
        alive = (200, [{"ID": "mine"}])
        self.assertTrue(consul((404, None), alive, alive).renew(kit.Held("mine")))


class Untried(unittest.TestCase):
    def test_dynamodb_recreates_a_table_that_the_server_lost(self) -> None:
        class ClientError(Exception):
            response: ClassVar = {"Error": {"Code": "ResourceNotFoundException"}}

        exceptions = Mock(ClientError=ClientError, ResourceNotFoundException=ClientError)
        packages = {"boto3": Mock(), "botocore.config": Mock(), "botocore.exceptions": exceptions}
        with patch.dict(sys.modules, packages):
            lock = import_module("dynamodb").Item(Mock(endpoints=["unused"]))
        item = {"Attributes": {"fence": {"N": "1"}}}
        lock.db = Mock(exceptions=exceptions, update_item=Mock(side_effect=[item, ClientError, item]))
        lock.acquire(ACQUIRE)
        lock.db.create_table.reset_mock()
        self.assertEqual(lock.acquire(ACQUIRE).fence, 1)
        lock.db.create_table.assert_called_once()

    def test_a_hazelcast_grant_lasts_as_long_as_its_session(self) -> None:
        held = hazelcast(Mock()).acquire(ACQUIRE)
        system = (UNTRIED / "hazelcast.toml").read_text()
        self.assertIn("\nlease = true\n", system)
        self.assertNotIn("ends_with_connection = true", system)
        self.assertIn(f"session-time-to-live-seconds: {held.ttl:g}\n", system)

    def test_hazelcast_reports_a_lost_session_to_any_thread(self) -> None:
        owner: list[int] = []

        def try_lock(_wait: float) -> object:
            owner.append(get_ident())
            return Mock()

        fenced = Mock(try_lock=try_lock)
        fenced.is_locked_by_current_thread = lambda: Mock(result=Mock(return_value=owner == [get_ident()]))
        lock = hazelcast(fenced)
        held = lock.acquire(ACQUIRE)
        with ThreadPoolExecutor(1) as monitor:
            self.assertTrue(monitor.submit(lock.is_held, held).result())
        fenced.is_locked_by_current_thread = fenced.unlock = Mock(side_effect=OwnershipLost)
        self.assertFalse(lock.is_held(held))
        self.assertFalse(lock.release(held))


if __name__ == "__main__":
    unittest.main()
