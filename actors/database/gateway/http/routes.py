"""Routes each HTTP request on the Bolt port to the Query API, a WebSocket, or the pages."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence

from rayft.actors.database.gateway.connections.pages import HttpPage, Pages
from rayft.actors.database.gateway.connections.websocket import WebSocket, handshake
from rayft.actors.database.gateway.http.exchange import HttpExchange


async def answer(
    exchange: HttpExchange,
    *,
    queries: Callable[[HttpExchange], Awaitable[None]],
    pages: Callable[[], Pages],
    new_session: Callable[[], asyncio.Protocol],
    origins: Sequence[str],
) -> None:
    """Answer one request. Web pages of ``origins`` may open a WebSocket to a ``new_session``."""
    slot = exchange.slot
    if exchange.method in ("POST", "PUT", "PATCH", "DELETE"):
        await queries(exchange)
        return
    if exchange.method != "GET":
        page = HttpPage(405, "This is the port of a database (Bolt): GET or POST only.\n")
    elif exchange.header("Upgrade").lower() == "websocket":
        page = handshake(exchange.headers, origins)
    else:
        peer = exchange.ends["peername"]
        client = str(peer[0]) if isinstance(peer, tuple) else ""
        page = await pages().answer(
            exchange.target, exchange.headers, client, exchange.encrypted, slot.account
        )
    if page.status == 101:
        socket = WebSocket(new_session, trusted=lambda: slot.authenticated, lost=slot.leave)
        exchange.switch(socket, page.headers)
    else:
        headers = {"Content-Type": "text/plain; charset=utf-8", **page.headers}
        await exchange.respond(page.status, headers, page.text)
