"""The commands that run the demos."""

from __future__ import annotations

from pathlib import Path

import click

from ..session import USAGE, die
from .options import directory
lazy from ..demo import failover, update
lazy from ..demo.wordpress import play


@click.command()
@directory
@click.option("--port-offset", "offset", default=0, show_default=True)
@click.option("--once", is_flag=True, help="Stop everything at the end.")
@click.option("--engine", default="", help="Run the demo in containers: 'docker', or the address of a Docker Engine.")
@click.option("--store", type=click.Choice(["etcd"]), help="Start an etcd, and use it as the cluster's store.")
@click.option("--app", type=click.Choice(["wordpress"]), help="Deploy this example instead; needs root.")
def demo(folder: str, offset: int, once: bool, engine: str, store: str | None, app: str | None) -> None:
    """Watch a service survive the loss of a machine.

    Two load balancers stand in front of six API servers.  Then a machine dies, and later the cluster loses its
    quorum, and no request fails.  Finally, the ingress serves a route over HTTPS.

    With --app wordpress, a Compose file is deployed on three machines that have their own networks and Docker engines.
    The demo writes a post, updates the web servers under load, and cuts the power of each machine in turn, the
    database's first.  Each time it reads all posts back and writes another.
    """
    if sum(map(bool, (engine, store, app))) > 1:
        die("--engine, --store and --app exclude each other", USAGE)
    if app:
        raise SystemExit(play.run(Path(folder).absolute(), offset, once))
    raise SystemExit(failover.run(Path(folder).absolute(), offset, once, engine, store or ""))


@click.command("demo-update")
@directory
@click.option("--port-offset", "offset", default=0, show_default=True)
@click.option("--once", is_flag=True, help="Stop everything at the end.")
def demo_update(folder: str, offset: int, once: bool) -> None:
    """Watch machines update themselves under a running service.

    Then a broken version is released, and the first machine that tries it rolls back automatically.
    """
    raise SystemExit(update.run(Path(folder).absolute(), offset, once))
