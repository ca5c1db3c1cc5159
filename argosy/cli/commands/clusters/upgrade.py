"""The command that upgrades Argosy on the machines of a cluster."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import cache, partial
from pathlib import Path
from typing import NamedTuple

import click
from click.core import ParameterSource

from actors.operator.verbs import machine as machine_verbs
from argosy_core.rules.version import UNNAMED
from argosy_core.rules.window import may_share
from kernel.util.host_port import split_host_port

from ...output import show
from ...output.show import Answer, Table
from ...provision.join_tokens import FILE
from ...provision.package import PackageError, package_for
from ...provision.ssh_install import AddError, Remote
from ...provision.trial import START_S, Trial
from ...provision.upgrade import UNATTENDED, Member, Upgrade
from ...session import FAILED, USAGE, ClientSession, default_context, die, warn
from ...usage.durations import Duration
from ..options import answers, pass_session
from .recovery import save_snapshot

#: The most agents that are upgraded at a time; each takes a thread and two connections.
_PARALLEL_MAX = 100
_report = partial(click.echo, err=True)


class _Choice(NamedTuple):
    """The SSH destinations of the machines to upgrade, and the versions of the skipped ones by their names."""

    destinations: list[str]
    skipped: dict[str, str]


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
    help="How long an upgraded host may take to renew its lease, unless it is still loading its store. "
    "Exclusive units stop after 42 s without one.",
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
@click.option(
    "--skip-lost",
    is_flag=True,
    help="Leave out the machines that are lost. New features stay off until they are upgraded or removed.",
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
    skip_lost: bool = False,
) -> Answer:
    """Save a snapshot, and upgrade Argosy, by default one machine at a time.

    Units keep running. If a machine is not healthy after its upgrade, it rolls back and the upgrade stops. The command
    connects over SSH to the machines that you name, or by default to all machines at their cluster addresses. It is
    safe to run again.
    """
    if skip_lost and destinations:
        die("--skip-lost chooses the machines itself; leave it out, or name no machines", USAGE)
    upgrade = Upgrade(session, _report, start_timeout, force)
    saved = ""
    packages = cache(lambda architecture: package or package_for(architecture, _report))
    try:
        chosen = _Choice(list(destinations), {}) if destinations else _choose(session, user, skip_lost)
        with ExitStack() as stack:
            remotes = [stack.enter_context(Remote(to)) for to in chosen.destinations]
            members = upgrade.plan(_inspect(upgrade, remotes, packages, parallel))
            upgrade.check_slots(members, parallel)
            risks = [*upgrade.risks(members, is_assembled=package is None), *_left_behind(chosen.skipped, members)]
            if risks and not force:
                die("\n  ".join(["no machine was upgraded; --force accepts these risks:", *risks]), FAILED)
            for risk in risks:
                _report(f"warning: {risk}")
            if members:
                saved = _save(session, snapshot)
            names = upgrade.run_all(members, parallel)
    except (AddError, PackageError, OSError) as error:
        die(str(error), FAILED)
    except KeyboardInterrupt:
        warn(UNATTENDED)
        raise
    reply = session.fetch_reply(machine_verbs.LIST.query())
    summary = f"upgraded {', '.join(names)}" if names else "nothing to upgrade"
    if chosen.skipped:
        summary += (
            f"; skipped {', '.join(chosen.skipped)}: new features stay off until every machine is upgraded or removed"
        )
    outcome = {"upgraded": names, "skipped": list(chosen.skipped), "snapshot": saved, "machines": reply.plain}
    return Answer(outcome, Table.of(reply.value, show.MACHINE_TABLE), summary)


def _choose(session: ClientSession, user: str, skips_lost: bool) -> _Choice:
    rows = [row for row in session.fetch(machine_verbs.LIST.query()) if not row.slot]
    if not rows:
        die("all machines have update slots; use 'argosy release rollout'", FAILED)
    lost = {row.name: row.argosy or UNNAMED for row in rows if row.state == "lost"}
    if lost:
        consequence = "they are skipped" if skips_lost else "--skip-lost upgrades the others without them"
        warn(f"these machines are lost: {', '.join(lost)}; {consequence}")
    skipped = lost if skips_lost else {}
    addresses = [row.address for row in rows if row.name not in skipped]
    is_default = click.get_current_context().get_parameter_source("user") is ParameterSource.DEFAULT
    try:
        known = {at: (one if is_default else one.for_user(user)).destination for at, one in session.ssh().items()}
    except ValueError as error:
        die(f"--user: {error}", USAGE)
    return _Choice([known.get(address, f"{user}@{split_host_port(address)[0]}") for address in addresses], skipped)


def _left_behind(skipped: dict[str, str], members: list[Member]) -> Iterator[str]:
    """Yield a risk for each skipped machine that the upgraded hosts will refuse."""
    for name, version in skipped.items():
        if refusing := next((one.version for one in members if not may_share(one.version, version)), ""):
            yield (
                f"{name} still has {version}, so hosts of {refusing} will refuse it until you run "
                "'argosy machine add HOST --package FILE' for it"
            )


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
