"""Runs the console until Ctrl-C, and opens it in a browser."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import threading
import webbrowser

import click

from ..session import FAILED, ClientSession, die, warn
from . import peers
from .calls import Calls
from .links import Links
from .server import ADDRESS, ConsoleServer, Ticket


def listen(port: int) -> socket.socket:
    """A listening socket on loopback; port 0 is a random one.  Raises ``OSError``."""
    return socket.create_server((ADDRESS, port))


def run(
    session: ClientSession,
    listening: socket.socket,
    context: str,
    fragment: str,
    opens_browser: bool,
    has_token: bool = False,
) -> None:
    """Print the console's URL, and serve it until SIGINT or SIGTERM."""
    if missing := peers.missing():
        die(f"the console needs {missing} to tell your connections from other users'", FAILED)
    ticket = Ticket() if has_token else None
    server = ConsoleServer(Calls(Links(session.endpoints, session.connector()), context), admitted_users(), ticket)
    url = f"http://{ADDRESS}:{listening.getsockname()[1]}/{f'?token={ticket.token}' if ticket else ''}{fragment}"
    # other users can read the arguments with which a browser is started
    asyncio.run(_serve(server, listening, url, opens_browser and ticket is None))


def admitted_users() -> frozenset[int]:
    """This process's user; under sudo also the one who called it, whose browser or ssh tunnel will connect."""
    caller = os.environ.get("SUDO_UID", "")
    return frozenset({0, int(caller)} if os.geteuid() == 0 and caller.isdecimal() else {os.geteuid()})


async def _serve(server: ConsoleServer, listening: socket.socket, url: str, opens_browser: bool) -> None:
    ended = asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, ended.set)
    await server.serve(listening)
    click.echo(url)
    warn("the console runs until Ctrl-C")
    if opens_browser:
        threading.Thread(target=_open_browser, args=(url,), daemon=True).start()  # $BROWSER is waited for
    await ended.wait()
    server.close()


def _open_browser(url: str) -> None:
    # without a display, Python would start a text browser in this terminal
    has_browser = peers.IS_MACOS or any(os.environ.get(name) for name in ("DISPLAY", "WAYLAND_DISPLAY", "BROWSER"))
    if not (has_browser and webbrowser.open(url)):
        warn("no browser could be opened; open the URL yourself")
