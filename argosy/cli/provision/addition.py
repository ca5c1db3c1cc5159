"""The steps of ``argosy machine add``: check all machines, install on all at once, then start their hosts."""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import click

from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs import machine as machine_verbs
from actors.operator.verbs import volume as volume_verbs
from argosy.host.config import name_problems
from argosy_core.rules import programs, window
from argosy_core.rules.cluster.firewall_commands import FirewallKind, open_ports
from argosy_core.rules.cluster.standby import servers
from argosy_core.rules.cluster.user_data import Invitation, transport_address
from argosy_core.rules.version import VERSION, sort_key
from kernel.util.host_port import is_loopback
from transport.client import ClientTimeout, UnreachableError
from transport.context import Context
from transport.errors import RemoteError

from ..session import ClientSession, default_context
from . import addresses, returns, ssh_install
from .join_tokens import invite_remote
from .local_cluster import is_made_default
from .package import ARCHITECTURES, GLIBC_MINOR, describe, package_for
from .ssh_install import AddError, Remote, RemoteFacts
from .trial import Trial, release_of
from .upgrade import reinstall, running_in

#: Seconds during which the token of a machine that is added is valid.
TOKEN_S = 600
#: Machines on which commands run at a time.
_PARALLEL = 16
#: MiB that Argosy needs in /opt, with room for the previous version during an upgrade.
_DISK_MIB = 500
_HOST_PORTS = {4001, 7001}
_INGRESS_PORTS = {80, 443}
#: By field of the facts, what is not checked if its probe fails.
_UNCHECKED = {
    "glibc_minor": "'getconf' fails, so the distribution's age",
    "free_mib": "'df' fails, so the free space in /opt",
    "ports": "'ss' fails, so the use of ports by other programs",
}
#: The first version whose host can rejoin.
_REJOINS_SINCE = "0.12.0"
_RUNNING = ("ready", "quarantined", "draining", "drained")


@dataclass(frozen=True, slots=True)
class Wanted:
    """The options of the command."""

    settings: Invitation  # without members and token
    package: Path | None = None
    bootstrap: bool = False
    docker: bool = False
    ingress: bool = False
    storage: bool = False
    public: bool = False
    private_interface: str = ""  # a name or a subnet


@dataclass(frozen=True, slots=True)
class Target:
    """A machine that has been probed."""

    remote: Remote
    facts: RemoteFacts
    public_address: str = ""  # with --public, if it is behind NAT
    private_address: str = ""  # with --private-interface
    is_replaced: bool = False  # it belongs to a cluster that this one has replaced

    @property
    def address(self) -> str:
        """The address on which its host listens, if this command chooses one."""
        return self.private_address or self.facts.address

    @property
    def is_member(self) -> bool:
        """Whether it belonged to a cluster before this command, and stays in that."""
        return "joined" in self.facts.found and not self.is_replaced

    @property
    def has_argosy(self) -> bool:
        """Whether a whole installation was there before this command, and can do what is needed."""
        is_too_old = self.is_replaced and sort_key(release_of(self.facts.version) or VERSION) < sort_key(_REJOINS_SINCE)
        return "installed" in self.facts.found and not is_too_old

    def addressed(self, invitation: Invitation) -> Invitation:
        """The settings of a host that listens on the chosen interface, or else where ssh has reached it."""
        return replace(invitation, address=self.address, public_address=self.public_address)

    def login(self, advertised: str) -> addresses.Login:
        """How ssh reaches the host, which has this transport address."""
        return addresses.Login(advertised, self.remote.destination, self.remote.host_name(), self.facts.address)

    def report(self, text: str) -> None:
        """Show progress."""
        click.echo(f"{self.remote.destination}: {text}", err=True)


def add_machines(session: ClientSession, destinations: Sequence[str], wanted: Wanted) -> list[str]:
    """Returns their names once all are ready; raises ``AddError`` or ``PackageError``."""
    context = Path(session.context) if session.context else default_context()
    with ExitStack() as connections:
        targets = _probe([connections.enter_context(Remote(one)) for one in dict.fromkeys(destinations)], wanted)
        if not wanted.bootstrap:
            targets = _recognized(session, targets)
        founder = targets[0] if wanted.bootstrap else None
        if founder is not None and not founder.is_member:
            _refuse([*founding_problems(targets, wanted, context)])
        elif not all(target.is_member for target in targets):
            if founder is not None:
                _start_founder(session, founder, wanted, context)
            elif not session.context and not session.endpoint and not context.exists():
                _require_own_host(session)
            rows = session.fetch(machine_verbs.LIST.query())
            versions = {row.name: row.argosy or row.version for row in rows}
            _refuse([*joining_problems(targets, wanted, versions), *version_gaps(targets, wanted, running_in(rows))])
            if not wanted.settings.wireguard:  # That tunnel does not exist yet.
                _check_paths(session, targets)
        upgraded = [target for target in targets if wanted.package and target.is_member and target.has_argosy]
        packages = {target: _package_of(target, wanted) for target in targets if target not in upgraded}
        _on_all([partial(_install, target, wanted, packages.get(target)) for target in targets])
        remotes_by_trial = {Trial(target.remote): target.remote for target in upgraded}
        repaired = []
        if wanted.package and upgraded:
            repaired = reinstall(session, list(remotes_by_trial), wanted.package, partial(click.echo, err=True))
        _start(session, targets, wanted, context)
        _on_all([partial(_await_lease, remotes_by_trial[trial], trial, session.timeout) for trial in repaired])
        _remember_addresses(session, targets, wanted, context)
        session.learn_voters()  # The next command may be the takeover by a new standby.
    return [target.facts.name for target in targets]


def _recognized(session: ClientSession, targets: list[Target]) -> list[Target]:
    """Mark the machines that a recovery has left behind, and refuse the members of any other cluster."""
    if not any(target.facts.cluster for target in targets) or (own := returns.lineage_of(session)) is None:
        return targets
    foreign = (target for target in targets if target.facts.cluster not in ("", own.cluster, *own.replaced))
    _refuse([f"{target.remote.destination}: {returns.FOREIGN}" for target in foreign])
    return [_returning(target) if target.facts.cluster in own.replaced else target for target in targets]


def _returning(target: Target) -> Target:
    name = ssh_install.configured_name(target.remote) or target.facts.name
    return replace(target, facts=replace(target.facts, name=name), is_replaced=True)


def _require_own_host(session: ClientSession) -> None:
    """Raise :class:`AddError` unless this computer runs a host, which is the only cluster without a context file."""
    try:
        with suppress(RemoteError, ClientTimeout):  # There is a host, and the next command explains its error.
            session.try_call(machine_verbs.LIST())
    except UnreachableError as error:
        remedy = "add --bootstrap to create one, or name an existing one with --context"
        raise AddError(f"there is no cluster to join ({error}); {remedy}") from None


def _probe(remotes: list[Remote], wanted: Wanted) -> list[Target]:
    """One after the other, since ssh may ask questions."""
    targets = []
    problems = []
    architecture = describe(wanted.package).architecture if wanted.package else ""
    for remote in remotes:
        try:
            targets.append(target := _target(remote, wanted, is_alone=wanted.bootstrap and len(remotes) == 1))
        except AddError as error:
            problems.append(str(error))
        else:
            problems += (f"{remote.destination}: {text}" for text in machine_problems(target, wanted, architecture))
    for name, count in Counter(target.facts.name for target in targets).items():
        if count > 1:
            same = ", ".join(target.remote.destination for target in targets if target.facts.name == name)
            problems.append(f"{same}: each is named {name}; rename them with: hostnamectl set-hostname NAME")
    _refuse(problems)
    return targets


def _target(remote: Remote, wanted: Wanted, is_alone: bool) -> Target:
    target = Target(remote, remote.facts())
    for field in () if target.has_argosy else target.facts.unknown:
        target.report(f"warning: {_UNCHECKED[field]} is not checked")
    if not target.is_member:
        _warn_of_firewall(target, wanted, is_alone)
    try:
        if wanted.private_interface:
            address = addresses.private_address(target.facts.interfaces, wanted.private_interface)
            return replace(target, private_address=address)
        if wanted.public:
            return replace(target, public_address=addresses.public_address(remote.host_name(), target.facts.address))
    except ValueError as error:
        raise AddError(f"{remote.destination}: {error}") from None
    return target


def _warn_of_firewall(target: Target, wanted: Wanted, is_alone: bool) -> None:
    between_hosts = () if is_alone else ("7001/tcp", "7002/udp")
    # a joining machine runs the ingress if the cluster has one
    web = ("80/tcp", "443/tcp") if wanted.ingress or not wanted.bootstrap else ()
    closed = [port for port in (*between_hosts, *web) if port not in target.facts.accepted]
    firewall = target.facts.firewall
    if firewall is not None and closed:
        state = "ufw is on" if firewall is FirewallKind.UFW else "iptables blocks incoming traffic"
        target.report(f"warning: {state}, and needs these rules: {open_ports(firewall, closed)}")


def machine_problems(target: Target, wanted: Wanted, architecture: str) -> Iterator[str]:
    """Why a machine cannot get a host; ``architecture`` is that of ``--package``."""
    facts = target.facts
    if missing := facts.missing(wanted.package):
        yield from missing
        return
    if architecture and architecture != facts.architecture:
        yield f"it is an {facts.architecture} machine, and {wanted.package} is for {architecture}"
    if not target.is_member:
        yield from (f"its host name is not valid as {text}" for text in name_problems(facts.name))
    if target.has_argosy:
        return
    if not architecture and facts.architecture not in ARCHITECTURES:
        yield f"its architecture is {facts.architecture}, not {' or '.join(ARCHITECTURES)}"
    if not architecture and facts.glibc_minor < GLIBC_MINOR and "glibc_minor" not in facts.unknown:
        yield "its distribution is older than Debian 12 and Ubuntu 22.04"
    if facts.free_mib < _DISK_MIB and "free_mib" not in facts.unknown:
        yield f"/opt has {facts.free_mib} MiB free, and needs {_DISK_MIB}"
    if not target.is_member:
        for port in sorted(facts.ports & (_HOST_PORTS | _INGRESS_PORTS if wanted.ingress else _HOST_PORTS)):
            yield f"another program listens on port {port}; find it with 'ss -ltnp'"


def founding_problems(targets: list[Target], wanted: Wanted, context: Path) -> Iterator[str]:
    """Why these machines cannot form a new cluster."""
    founder = targets[0]
    if os.path.lexists(context) and not is_made_default(context):
        yield f"--bootstrap: {context} belongs to another cluster; name a new file with --context"
    if not wanted.settings.wireguard and is_loopback(founder.address):
        yield f"{founder.remote.destination}: other hosts cannot reach {founder.address}; use its network address"
    for target in targets:
        if target.is_member:
            yield f"{target.remote.destination}: it belongs to a cluster already; to extend that one, name it first"


def joining_problems(targets: list[Target], wanted: Wanted, versions: dict[str, str]) -> Iterator[str]:
    """Why they cannot join a cluster, whose machines have these ``versions`` by name."""
    for target in targets:
        if not target.is_member and target.facts.name in versions:
            yield f"{target.remote.destination}: the cluster has another machine named {target.facts.name}"
    gets_own = not wanted.package and not all(target.has_argosy for target in targets)
    if gets_own and versions and VERSION not in versions.values():
        running = ", ".join(sorted(set(versions.values()), key=sort_key))
        yield (
            f"the cluster runs {running}, and this command would install {VERSION}; "
            "run 'argosy cluster upgrade' first, or name the cluster's package with --package FILE"
        )


def version_gaps(targets: list[Target], wanted: Wanted, running: dict[str, str]) -> Iterator[str]:
    """Why the new machines would not work with hosts that have these versions by name."""
    packaged = describe(wanted.package).version if wanted.package else ""
    for target in targets:
        version = release_of(packaged or (target.facts.version if target.has_argosy else VERSION))
        if not target.is_member and (why := window.refusal_to_install(version, running)):
            yield f"{target.remote.destination}: {why}; --package FILE installs the cluster's version instead"


def _check_paths(session: ClientSession, targets: list[Target]) -> None:
    """Refuse new machines that reach no voter, and warn of those that reach only some."""
    members = session.fetch(cluster_verbs.STATUS.query()).members
    voters = [member.address for member in members if member.role != "learner"]
    # The standby of an only voter gets a vote as soon as a third server joins.
    needed = servers(voters, [member.address for member in members if member.role == "learner"])
    new = [target for target in targets if not target.is_member]
    with ThreadPoolExecutor(_PARALLEL) as threads:
        results = list(threads.map(lambda target: target.remote.unreachable(needed), new))
    problems = []
    for target, failed in zip(new, results, strict=True):
        if not failed:
            continue
        text = (
            f"it cannot reach the voters at {', '.join(failed)}; check that they run, and that their firewalls admit "
            "it. If those are private addresses at another provider, follow docs/guides/changing-provider.md"
        )
        if set(voters) <= set(failed):
            problems.append(f"{target.remote.destination}: {text}")
        else:
            target.report(f"warning: {text}")
    _refuse(problems)


def _refuse(problems: list[str]) -> None:
    if problems:
        raise AddError("\n".join([*problems, "no machine was changed"]))


def _package_of(target: Target, wanted: Wanted) -> Path | None:
    if wanted.package or target.has_argosy:
        return wanted.package
    return package_for(target.facts.architecture, partial(click.echo, err=True))


def _install(target: Target, wanted: Wanted, package: Path | None) -> None:
    if wanted.docker:  # first: a new cluster gets its private network only if the founder has an engine
        ssh_install.install_engine(target.remote, target.facts, target.report)
    if wanted.storage:
        ssh_install.install_storage(target.remote, target.report)
    if package is not None:
        ssh_install.install(target.remote, package, target.report)
    for program, problem in programs.unsupported(target.remote.versions()):
        target.report(f"warning, for {program.needed_for}: {problem}")


def _start(session: ClientSession, targets: list[Target], wanted: Wanted, context: Path) -> None:
    """Members first: new machines need their quorum."""
    for target in targets:
        if target.is_member:
            target.report("it belongs to a cluster already; its settings are kept")
            ssh_install.start(target.remote, None)
    if wanted.bootstrap:
        _start_founder(session, targets[0], wanted, context)
        _await_ready(session, targets[0])
    starts = []
    for target in targets[1:] if wanted.bootstrap else targets:
        if target.is_replaced:
            target.report(returns.ANNOUNCEMENT)
            invitation = invite_remote(session, target.facts.role or "voter", TOKEN_S, {})
            starts.append(partial(ssh_install.rejoin, target.remote, invitation))
        elif not target.is_member:
            target.report("joining")
            invitation = invite_remote(session, wanted.settings.role, TOKEN_S, wanted.settings.metadata)
            invitation = replace(invitation, wireguard=wanted.settings.wireguard)
            if wanted.public or wanted.private_interface:
                invitation = target.addressed(invitation)
            starts.append(partial(ssh_install.start, target.remote, invitation))
    _on_all(starts)
    for target in targets:
        _await_ready(session, target)
        if target.is_replaced:
            for line in returns.about_old_data(session.fetch(volume_verbs.LIST.query()), target.facts.name):
                target.report(line)


def _start_founder(session: ClientSession, founder: Target, wanted: Wanted, context: Path) -> None:
    if not founder.is_member:
        founder.report("creating the cluster")
        ssh_install.start(founder.remote, founder.addressed(replace(wanted.settings, role="voter")))
    elif founder.has_argosy:
        ssh_install.start(founder.remote, None)
    if is_made_default(context):
        founder.report(f"replacing the default context; the cluster of 'argosy up' keeps {context.readlink()}")
        context.unlink()
    if is_new := not context.exists():
        ssh_install.fetch_context(founder.remote, context, session.timeout)
        founder.report(f"saved the administrator's context as {context}")
    # before the first command, which may need the tunnel; an interrupted attempt may have left a context without one
    before = Context.load(context)
    own = {transport_address(host) for host in (founder.address, founder.facts.address, founder.remote.host_name())}
    advertised = next((one for one in (*before.reached_at, *before.endpoints) if is_new or one in own), None)
    if advertised is not None and advertised not in before.ssh:
        _save(before, addresses.with_logins(before, [founder.login(advertised)], are_voters=True))
        session.reload()


def _remember_addresses(session: ClientSession, targets: list[Target], wanted: Wanted, path: Path) -> None:
    if not path.exists():  # on a machine of the cluster
        return
    by_name = {target.facts.name: target for target in targets}
    rows = session.fetch(machine_verbs.LIST.query())
    logins = [by_name[row.name].login(row.address) for row in rows if row.name in by_name]
    before = Context.load(path)
    _save(before, addresses.with_logins(before, logins, wanted.settings.role == "voter"))


def _save(before: Context, after: Context) -> None:
    if after != before:
        try:
            after.save()
        except OSError as error:
            click.echo(f"warning: cannot save the machines' addresses in {after.path}: {error.strerror}", err=True)


def _await_ready(session: ClientSession, target: Target) -> None:
    silence = ""

    def is_ready() -> bool:
        nonlocal silence
        try:
            rows = session.try_fetch(machine_verbs.LIST.query())
            silence = ""
        except (UnreachableError, ClientTimeout, RemoteError) as error:  # a host listens before it answers
            rows, silence = (
                [],
                f"the cluster is unreachable from here ({error}); open TCP port 7001, or let sshd forward to it\n",
            )
        return any(row.name == target.facts.name and row.state in _RUNNING for row in rows)

    try:
        seconds = session.timeout + (returns.REJOIN_S if target.is_replaced else 0)
        ssh_install.await_ready(target.remote, is_ready, seconds)
    except AddError as late:
        raise AddError(f"{silence}{late}") from None


def _await_lease(remote: Remote, trial: Trial, seconds: float) -> None:
    """Wait until a repaired host renews its lease. The cluster may list it as ready under that of its predecessor."""
    ssh_install.await_ready(remote, lambda: trial.inspect().holds_lease, seconds)


def _on_all(steps: Sequence[Callable[[], None]]) -> None:
    """Take steps side by side, and report every failure."""
    threads = ThreadPoolExecutor(_PARALLEL)
    problems = []
    try:
        for future in [threads.submit(step) for step in steps]:
            try:
                future.result()
            except AddError as error:
                problems.append(str(error))
    finally:
        threads.shutdown(wait=False, cancel_futures=True)  # after Ctrl-C, closing the connections ends the steps
    if problems:
        raise AddError("\n".join([*problems, "repeat the command to continue"]))
