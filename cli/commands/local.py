"""Commands of a local cluster and of one host."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import fields
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import click

from fleet.version import VERSION
from host.config import KEYS, ConfigError, HostConfig, load, parse_metadata

from ..provision import local_cluster
from ..session import FAILED, USAGE, Session, die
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
    place = Path(folder).absolute()
    try:
        if store and not insecure:
            raise local_cluster.LocalError(
                "--store: whoever writes to it controls these machines; --insecure allows it"
            )
        local_cluster.create(place, machines, offset, slots=slots, store=store)
    except local_cluster.LocalError as error:
        die(str(error), USAGE)
    (place / local_cluster.DEMO_MARK).unlink(missing_ok=True)
    is_default = False if no_default else local_cluster.make_default(place)
    if detach:
        local_cluster.detach_watcher(place)
    else:
        click.echo(f"{machines} machines in {place}; Ctrl-C stops them; 'argosy top' in another terminal shows them")
        local_cluster.Watcher(place).run()
        return
    session = Session(context=str(place / "context.toml"), timeout=UP_S)
    local_cluster.await_cluster(session, machines)
    hint = "" if is_default else f"export ARGOSY_CONTEXT={place / 'context.toml'}\n"
    click.echo(
        f"{hint}{machines} machines are up in {place}; "
        f"look at them: http://127.0.0.1:{local_cluster.HTTP + 1 + offset}/"
    )


@click.command()
@directory
def down(folder: str) -> None:
    """Stop the cluster on this machine, and all that it runs."""
    _locally(lambda: local_cluster.down(Path(folder).absolute()))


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
    local_cluster.Watcher(Path(folder).absolute()).run()


@local.command("kill")
@click.argument("machine")
@directory
def local_kill(machine: str, folder: str) -> None:
    """Cut a machine's power: its host and all that it runs end."""
    _locally(lambda: local_cluster.kill(Path(folder).absolute(), machine))


@local.command("boot")
@click.argument("machine")
@directory
def local_boot(machine: str, folder: str) -> None:
    """Switch a machine on again."""
    _locally(lambda: local_cluster.boot(Path(folder).absolute(), machine))


@local.command("pause")
@click.argument("machine")
@directory
def local_pause(machine: str, folder: str) -> None:
    """Freeze a machine's host process (SIGSTOP)."""
    _locally(lambda: local_cluster.pause(Path(folder).absolute(), machine, True))


@local.command("resume")
@click.argument("machine")
@directory
def local_resume(machine: str, folder: str) -> None:
    """Let a frozen host process go on (SIGCONT)."""
    _locally(lambda: local_cluster.pause(Path(folder).absolute(), machine, False))


def host_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """A flag for each setting of a host."""
    for setting in reversed(fields(HostConfig)):
        name, kind = setting.name.replace("_", "-"), KEYS[setting.name.replace("_", "-")]
        flag = f"--{name}/--no-{name}" if setting.default is True else f"--{name}"
        more = {"is_flag": True, "default": None} if kind is bool else {"multiple": kind is not str}
        command = click.option(flag, help=setting.metadata["help"], **more)(command)  # type: ignore[arg-type]
    return command


@click.command()
@click.option("--config", "path", type=click.Path(dir_okay=False), help="A configuration file (TOML).")
@host_options
def start(path: str | None, **flags: Any) -> None:
    """Run this machine's host in the foreground.

    Every option is also a key of the configuration file, and a variable: --data-dir is ARGOSY_DATA_DIR.
    """
    from host.membership import HostError
    from host.process import run

    from ..output.terminal import log_to_stderr

    problems: list[str] = []
    flags["metadata"] = parse_metadata(flags["metadata"], problems)
    flags["join"] = [part for text in flags["join"] for part in text.split(",") if part]
    flags = {key.replace("_", "-"): value for key, value in flags.items()}
    try:
        config = load(path, flags)
        if problems:
            raise ConfigError(problems)
    except ConfigError as error:
        die(str(error), USAGE)
    log_to_stderr()
    try:
        raise SystemExit(run(config))
    except HostError as error:
        die(str(error), FAILED)


@click.command("check-config")
@click.argument("file")
def check_config(file: str) -> None:
    """Check a host's configuration file."""
    try:
        config = load(file, {})
    except ConfigError as error:
        die(str(error), USAGE)
    click.echo(f"{file}: host {config.name}, transport {config.transport}, HTTP {', '.join(config.client)}")


@click.command()
def version() -> None:
    """Print the version of this program, and whether its hot path is compiled."""
    raft = find_spec("brain.raft")
    is_compiled = raft is not None and str(raft.origin).endswith(".so")
    click.echo(f"argosy {VERSION}{' (compiled)' if is_compiled else ''}")


@click.command()
@directory
@click.option("--port-offset", "offset", default=0, show_default=True)
@click.option("--once", is_flag=True, help="Stop everything at the end.")
@click.option("--engine", default="", help="Run it in containers: 'docker', or the address of an engine.")
@click.option("--store", type=click.Choice(["etcd"]), help="Let an etcd of the demo's own keep the cluster's log.")
def demo(folder: str, offset: int, once: bool, engine: str, store: str | None) -> None:
    """Watch a service survive the loss of a machine.

    Two load balancers stand in front of six API servers.  Then a machine dies, and later the cluster loses its
    quorum, and no request fails.
    """
    from ..demo.failover import run

    if engine and store:
        die("--engine and --store exclude each other", USAGE)
    raise SystemExit(run(Path(folder).absolute(), offset, once, engine, store or ""))


@click.command("demo-update")
@directory
@click.option("--port-offset", "offset", default=0, show_default=True)
@click.option("--once", is_flag=True, help="Stop everything at the end.")
def demo_update(folder: str, offset: int, once: bool) -> None:
    """Watch machines update themselves under a running service.

    A broken version follows, and the first machine that tries it returns to the old one by itself.
    """
    from ..demo.update import run

    raise SystemExit(run(Path(folder).absolute(), offset, once))
