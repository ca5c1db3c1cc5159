"""The command that upgrades Argosy on the machines of a cluster."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import cache, partial
from pathlib import Path

import click
from click.core import ParameterSource

from actors.operator.verbs import machine as machine_verbs
from kernel.host_port import split_host_port

from ..output import show
from ..output.show import Answer, Table
from ..provision.join_tokens import FILE
from ..provision.package import PackageError, package_for
from ..provision.ssh_install import AddError, Remote
from ..provision.trial import START_S, Trial
from ..provision.upgrade import UNATTENDED, Member, Upgrade
from ..session import FAILED, USAGE, ClientSession, default_context, die, warn
from ..usage.durations import Duration
from .options import answers, pass_session
from .recovery import save_snapshot

#: The most agents that are upgraded at a time; each takes a thread and two connections.
_PARALLEL_MAX = 100
_report = partial(click.echo, err=True)


@click.command("upgrade")
@click.argument("destinations", metavar="[[USER@]HOST]...", nargs=-1)
@click.option(
    "--package", type=FILE, help="The Argosy Debian package to install; default: the version of this command."
)
@click.option(
    "--user", default="root", help="The SSH user if you name no machines; default: the user in the context, or root."
)
@click.option(
    "--snapshot",
    type=click.Path(dir_okay=False, path_type=Path),
    help="Where the snapshot is saved; default: a new file beside the context file.",
)
@click.option(
    "--start-timeout",
    type=Duration(1, 3600, is_whole=True),
    default=START_S,
    show_default=True,
    help="How long an upgraded host may take to renew its lease. Exclusive units stop after 42 s without one.",
)
@click.option(
    "--force", is_flag=True, help="Continue despite the reported risks, such as a downgrade, and despite new problems."
)
@click.option(
    "--parallel",
    type=click.IntRange(1, _PARALLEL_MAX),
    default=1,
    show_default=True,
    metavar="N",
    help="Upgrade up to N agents at a time, as far as the reboot lock, MaxUnavailable= and the storage allow.",
)
@answers
@pass_session
def cluster_upgrade(
    session: ClientSession,
    destinations: tuple[str, ...],
    package: Path | None,
    user: str,
    snapshot: Path | None,
    start_timeout: int,
    force: bool,
    parallel: int = 1,
) -> Answer:
    """Save a snapshot, and upgrade Argosy, by default one machine at a time.

    Units keep running. If a machine is not healthy after its upgrade, it rolls back and the upgrade stops. The command
    connects over SSH to the machines that you name, or by default to all machines at their cluster addresses. It is
    safe to run again.
    """
    upgrade, saved = Upgrade(session, _report, start_timeout, force), ""
    packages = cache(lambda architecture: package or package_for(architecture, _report))
    try:
        with ExitStack() as stack:
            remotes = [stack.enter_context(Remote(to)) for to in destinations or _destinations(session, user)]
            members = upgrade.plan(_inspect(upgrade, remotes, packages, parallel))
            upgrade.check_slots(members, parallel)
            if not force and (risks := list(upgrade.risks(members, is_assembled=package is None))):
                die(f"{'; '.join(risks)}; --force accepts that", FAILED)
            if members:
                saved = _save(session, snapshot)
            names = upgrade.run_all(members, parallel)
    except (AddError, PackageError, OSError) as error:
        die(str(error), FAILED)
    except KeyboardInterrupt:
        warn(UNATTENDED)
        raise
    rows = session.call(machine_verbs.LIST())
    summary = f"upgraded {', '.join(names)}" if names else "nothing to upgrade"
    return Answer({"upgraded": names, "snapshot": saved, "machines": rows}, Table(rows, show.MACHINE_COLUMNS), summary)


def _destinations(session: ClientSession, user: str) -> list[str]:
    rows = [row for row in session.call(machine_verbs.LIST()) if not row["slot"]]
    if not rows:
        die("all machines have update slots; use 'argosy release rollout'", FAILED)
    is_default = click.get_current_context().get_parameter_source("user") is ParameterSource.DEFAULT
    try:
        known = {at: (one if is_default else one.for_user(user)).destination for at, one in session.ssh().items()}
    except ValueError as error:
        die(f"--user: {error}", USAGE)
    return [known.get(row["address"], f"{user}@{split_host_port(row['address'])[0]}") for row in rows]


def _inspect(upgrade: Upgrade, remotes: list[Remote], packages: Callable[[str], Path], parallel: int) -> list[Member]:
    """Connect to one machine after another, because ssh may ask for passwords, and inspect several at a time."""
    if parallel == 1:
        return [upgrade.inspect(_reach(remote), packages) for remote in remotes]
    assembling = threading.Lock()

    def package_once(architecture: str) -> Path:
        with assembling:
            return packages(architecture)

    threads = ThreadPoolExecutor(parallel)
    try:
        inspections = [threads.submit(upgrade.inspect, _reach(remote), package_once) for remote in remotes]
        return [inspection.result() for inspection in inspections]
    finally:
        threads.shutdown(wait=False, cancel_futures=True)


def _reach(remote: Remote) -> Trial:
    try:
        remote.facts()
    except AddError as error:
        raise AddError(f"{error}; name the machines as ssh reaches them: argosy cluster upgrade USER@HOST...") from None
    return Trial(remote)


def _save(session: ClientSession, file: Path | None) -> str:
    if file is None:
        context = Path(session.context) if session.context else default_context()
        file = context.with_name(time.strftime("before-upgrade-%Y%m%d-%H%M%S.snap"))
        file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    save_snapshot(session, file)
    _report(f"saved a snapshot as {file}")
    return str(file)
