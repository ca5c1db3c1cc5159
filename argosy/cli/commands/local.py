"""Commands that run a cluster on this machine, and inject faults into it."""

from __future__ import annotations

from typing import Any

import click

from ..provision import local_cluster
from ..session import USAGE, ClientSession, die
from ..usage.help import Group
from . import complete
from .options import directory

#: Seconds that a local cluster may take to come up; a busy laptop is slow.
UP_S = 120.0


@click.command()
@click.option("--machines", default=3, show_default=True, help="The number of machines.")
@directory
@click.option("--port-offset", "offset", default=0, show_default=True, help="Add this number to every port.")
@click.option("--detach", is_flag=True, help="Run the cluster in the background, and return when it is up.")
@click.option("--no-default", is_flag=True, help="Do not change the default context.")
@click.option(
    "--slots", is_flag=True, help="Give each machine two system image slots, so that you can try A/B updates."
)
@click.option(
    "--store", default="", help="Use the external etcd at etcd://HOST:PORT as the store; requires --insecure."
)
@click.option("--insecure", is_flag=True, help="Connect to the external etcd without TLS or authentication.")
def up(
    machines: int, folder: str, offset: int, detach: bool, no_default: bool, slots: bool, store: str, insecure: bool
) -> None:
    """Start a cluster on this machine."""
    cluster_dir = local_cluster.locate(folder)
    try:
        if store and not insecure:
            raise local_cluster.LocalError(
                "--store: anyone who can write to this etcd would control these machines; add --insecure to accept that"
            )
        local_cluster.create(cluster_dir, machines, offset, slots=slots, store=store)
    except local_cluster.LocalError as error:
        die(str(error), USAGE)
    (cluster_dir / local_cluster.DEMO_MARK).unlink(missing_ok=True)
    is_default = False if no_default else local_cluster.make_default(cluster_dir)
    if detach:
        local_cluster.detach_watcher(cluster_dir)
    else:
        click.echo(
            f"{machines} machines in {cluster_dir}; Ctrl-C stops them; 'argosy top' in another terminal shows them"
        )
        local_cluster.HostSupervisor(cluster_dir).run()
        return
    session = ClientSession(context=str(cluster_dir / "context.toml"), timeout=UP_S)
    local_cluster.await_cluster(session, machines)
    hint = "" if is_default else f"export ARGOSY_CONTEXT={cluster_dir / 'context.toml'}\n"
    click.echo(
        f"{hint}{machines} machines are up in {cluster_dir}; "
        f"look at them: http://127.0.0.1:{local_cluster.HTTP + 1 + offset}/"
    )


@click.command()
@directory
def down(folder: str) -> None:
    """Stop the local cluster and everything that it runs."""
    _locally(lambda: local_cluster.down(local_cluster.locate(folder)))


def _locally(action: Any) -> None:
    try:
        action()
    except local_cluster.LocalError as error:
        die(str(error), USAGE)


@click.group(cls=Group)
def local() -> None:
    """Simulate machine failures in a local cluster."""


@local.command("watch", hidden=True)
@directory
def local_watch(folder: str) -> None:
    """Keep the hosts of a local cluster running."""
    local_cluster.HostSupervisor(local_cluster.locate(folder)).run()


@local.command("kill")
@click.argument("machine", shell_complete=complete.local_machines)
@directory
def local_kill(machine: str, folder: str) -> None:
    """Simulate a power cut: kill a machine's host process and units."""
    _locally(lambda: local_cluster.kill(local_cluster.locate(folder), machine))


@local.command("boot")
@click.argument("machine", shell_complete=complete.local_machines)
@directory
def local_boot(machine: str, folder: str) -> None:
    """Switch a machine on again."""
    _locally(lambda: local_cluster.boot(local_cluster.locate(folder), machine))


@local.command("pause")
@click.argument("machine", shell_complete=complete.local_machines)
@directory
def local_pause(machine: str, folder: str) -> None:
    """Freeze a machine's host process (SIGSTOP)."""
    _locally(lambda: local_cluster.pause(local_cluster.locate(folder), machine, True))


@local.command("resume")
@click.argument("machine", shell_complete=complete.local_machines)
@directory
def local_resume(machine: str, folder: str) -> None:
    """Resume a frozen host process (SIGCONT)."""
    _locally(lambda: local_cluster.pause(local_cluster.locate(folder), machine, False))
