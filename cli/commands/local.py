"""Commands that run a cluster on this machine, and inject faults into it."""

from __future__ import annotations

from typing import Any

import click

from ..provision import local_cluster
from ..session import USAGE, ClientSession, die
from . import complete
from .options import directory

#: Seconds that a local cluster may take to come up; a busy laptop is slow.
UP_S = 120.0


@click.command()
@click.option("--machines", default=3, show_default=True, help="How many hosts.")
@directory
@click.option("--port-offset", "offset", default=0, show_default=True, help="Added to every port.")
@click.option("--detach", is_flag=True, help="Return when the cluster is up.")
@click.option("--no-default", is_flag=True, help="Leave the default context alone.")
@click.option("--slots", is_flag=True, help="Let the machines take releases, with two system images each.")
@click.option("--store", default="", help="etcd://HOST:PORT of an etcd that keeps the log; only with --insecure.")
@click.option("--insecure", is_flag=True, help="Use that etcd without TLS and without a user.")
def up(
    machines: int, folder: str, offset: int, detach: bool, no_default: bool, slots: bool, store: str, insecure: bool
) -> None:
    """Start a cluster on this machine."""
    cluster_dir = local_cluster.locate(folder)
    try:
        if store and not insecure:
            raise local_cluster.LocalError(
                "--store: whoever writes to it controls these machines; --insecure allows it"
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
    """Stop the cluster on this machine, and all that it runs."""
    _locally(lambda: local_cluster.down(local_cluster.locate(folder)))


def _locally(action: Any) -> None:
    try:
        action()
    except local_cluster.LocalError as error:
        die(str(error), USAGE)


@click.group()
def local() -> None:
    """Break machines of the cluster on this machine."""


@local.command("watch", hidden=True)
@directory
def local_watch(folder: str) -> None:
    """Keep the hosts of a local cluster running."""
    local_cluster.HostSupervisor(local_cluster.locate(folder)).run()


@local.command("kill")
@click.argument("machine", shell_complete=complete.local_machines)
@directory
def local_kill(machine: str, folder: str) -> None:
    """Cut a machine's power: its host and all that it runs end."""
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
    """Let a frozen host process go on (SIGCONT)."""
    _locally(lambda: local_cluster.pause(local_cluster.locate(folder), machine, False))
