"""Three bugs of aiozk on a broken connection. These releases need Python 3.9 or older.

    pip install aiozk==0.15.0
    python3 aiozk_broken_connection.py 2181 failed-release    # a ZooKeeper on this machine, with tickTime=200
    python3 aiozk_broken_connection.py 2181 slow-response
    python3 aiozk_broken_connection.py 2181 expired-waiter

The exit code is 1 if the bug shows.
"""

import asyncio
import sys
import uuid
from contextlib import AsyncExitStack, suppress

from aiozk import ZKClient, exc
from aiozk.states import States

PORT, PATH, SESSION = int(sys.argv[1]), f"/reproduction-{uuid.uuid4().hex}", 3.0


class Relay:
    """Stands between A and the server."""

    def __init__(self) -> None:
        self.clients: list[asyncio.StreamWriter] = []
        self.delays_response = False
        self.drops_requests = False

    async def serve(self, requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        self.clients.append(client)
        responses, server = await asyncio.open_connection("127.0.0.1", PORT)
        forwarding = asyncio.ensure_future(self.forward(requests, server))
        while data := await responses.read(65536):
            if self.delays_response:
                self.drops_requests = True
                await asyncio.sleep(0.45 * SESSION)
            client.write(data)
        if not self.drops_requests:
            client.close()
        await forwarding

    async def forward(self, requests: asyncio.StreamReader, server: asyncio.StreamWriter) -> None:
        while data := await requests.read(65536):
            if not self.drops_requests:
                server.write(data)


async def expired_waiter(a: ZKClient, b: ZKClient, relay: Relay) -> str:
    async with await b.recipes.Lock(PATH).acquire():
        waiter = asyncio.ensure_future(a.recipes.Lock(PATH).acquire(timeout=10 * SESSION))
        await asyncio.sleep(0.5)
        relay.drops_requests = True
        await asyncio.sleep(1.5 * SESSION)
        relay.drops_requests = False
    await asyncio.wait([waiter], timeout=3 * SESSION)
    await a.exists(PATH)  # A has a new session.
    return "" if waiter.done() else "the lock has been free for three session timeouts, and A still waits."


async def main() -> str:
    relay, hold = Relay(), AsyncExitStack()
    listener = await asyncio.start_server(relay.serve, "127.0.0.1", 0)
    a = ZKClient(f"127.0.0.1:{listener.sockets[0].getsockname()[1]}", session_timeout=SESSION)
    b = ZKClient(f"127.0.0.1:{PORT}")
    await asyncio.gather(a.start(), b.start())
    if sys.argv[2] == "expired-waiter":
        return await expired_waiter(a, b, relay)
    await hold.enter_async_context(await a.recipes.Lock(PATH).acquire())
    if sys.argv[2] == "slow-response":
        relay.delays_response = True
        await b.recipes.Lock(PATH).acquire()
        is_unaware = a.session.state == States.CONNECTED
        return "B holds the lock, and A's session still counts as connected." if is_unaware else ""
    relay.clients[-1].close()
    await asyncio.sleep(0.1)  # A has read the end of the stream, which it ignores.
    with suppress(exc.TimeoutError):
        await hold.aclose()
    try:
        await b.recipes.Lock(PATH).acquire(timeout=3 * SESSION)
    except exc.ZKError:
        return f"three session timeouts after A's release, the lock is blocked by {await b.get_children(PATH)}."
    return ""


if bug := asyncio.get_event_loop().run_until_complete(main()):
    sys.exit(f"BUG: {bug}")
print("The lock worked.")
