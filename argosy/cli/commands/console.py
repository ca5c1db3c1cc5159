"""The command that opens the web console."""

from __future__ import annotations

import os
from pathlib import Path
from urllib.parse import quote

import click

from actors.operator.verbs import cluster as cluster_verbs

from ..session import FAILED, USAGE, ClientSession, default_context, die
from .options import pass_session
lazy from ..console import launch

#: The longest link, in characters.
LINK_CHARS_MAX = 8192


@click.command()
@click.argument("link", default="")
@click.option(
    "--port", default=0, type=click.IntRange(0, 65535), metavar="PORT", help="Listen on this port, not on a random one."
)
@click.option("--no-browser", is_flag=True, help="Only print the URL.")
@click.option(
    "--token",
    "has_token",
    is_flag=True,
    help="Print a URL that logs in one browser, whichever local user runs it; useful in WSL.",
)
@pass_session
def console(session: ClientSession, link: str, port: int, no_browser: bool, has_token: bool = False) -> None:
    """Open the web console in your browser.

    The console runs with your role until you press Ctrl-C. It listens on 127.0.0.1, and accepts connections only from
    your own user. To open a view that somebody has shared, pass its URL, or the part starting at #, as LINK.
    """
    fragment = fragment_of(link)
    session.call(cluster_verbs.VERSION())  # fail here if the cluster cannot be reached, or refuses the caller
    context = Path(session.context or default_context())
    try:
        listening = launch.listen(port)
    except OSError as error:
        die(f"cannot listen on port {port}: {os.strerror(error.errno or 0)}; choose another --port, or none", FAILED)
    with listening:
        shown = str(context) if context.exists() else session.endpoints[0]
        launch.run(session, listening, shown, fragment, opens_browser=not no_browser, has_token=has_token)


def fragment_of(link: str) -> str:
    """The part of a link that names a view, with its ``#``; the link's host and port are ignored."""
    before, _, view = link.strip().partition("#")
    if len(link) > LINK_CHARS_MAX or (before and not before.startswith(("http://", "https://"))):
        die(f"{link[:60]!r} is not a link of a console, such as 'http://127.0.0.1:41234/#/machines'", USAGE)
    return "#" + quote(view, safe="/?&=%@:+,~!*()", errors="surrogateescape") if view else ""
