"""This machine's part of the private network: see :class:`argosy_core.rules.network.port.Overlay`.

Each pass reads the kernel's state and changes only what differs from the plan.  The same code therefore sets up the
network, adopts that of a previous host process without a gap, and repairs it.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import msgspec

from argosy_core.rules.network import rules
from argosy_core.rules.network.check import Finding, Target
from argosy_core.rules.network.keepalives import kept_open
from argosy_core.rules.network.plan import VXLAN_INTERFACE, Applied, Plan, Survey, container_mtu, path_mtu
from argosy_core.rules.network.port import NetworkError, Overlay, ProgramFailed
from argosy_core.rules.network.ranges import bridge_address, collision
from argosy_core.rules.network.records import BRIDGE, BRIDGES, Mode, NetworkConfig, PeerRecord
from kernel.util import presence
from kernel.util.atomic_file import write_atomically

from ..containers.engine.client import EngineUnavailable
from ..machine.interfaces import has_only_ipv6, has_tailscale
from . import direct_routing, firewall, kernel_limits
from .check import PathCheck, send_ping
from .engine_network import EngineNetwork
from .engine_rules import EngineRules
from .founding import founding_mark
from .kernel_view import KernelView
from .links import (
    LAST_RESORT,
    Link,
    OwnRoute,
    is_tunnel,
    link_with,
    read_links,
    read_routes,
    reconnect_ports,
    run_batch,
    set_bridge,
    set_routes,
)
from .probe import Probe
from .programs import find_program, installation_of, missing_programs, run_program
from .vxlan import configure_vxlan
from .wireguard import WireGuard, missing_wireguard
from .worker import Worker

#: Checks that may run on a machine at the same time.
CHECKS_MAX = 4
#: Where a lock for each network namespace is kept.
_LOCKS = Path("/run/argosy-network")
#: The programs that run only when rules change, when an instance is lost, or after a boot.
_OCCASIONAL = ("nft", "iptables", "iptables-restore", "conntrack", "modprobe", "wireguard-go")


class HostOverlay(Overlay):
    """``base`` is the data directory, and ``address`` the IP address at which other machines reach this one."""

    def __init__(
        self, base: Path, machine: str, address: str, engine_url: str, tables: set[str], public_address: str = ""
    ) -> None:
        """``tables``: those that other actors have loaded; another thread adds to them.

        ``public_address``: what NAT translates to ``address``; other machines then send to it instead.
        """
        self._worker = Worker("argosy-overlay")
        self._checker = Worker("argosy-check", CHECKS_MAX)  # a check waits for lost packets; repairs must not
        self._checks = threading.Semaphore(CHECKS_MAX)
        self._founding = founding_mark(base)
        self._plan_file = base / "network" / "plan.json"
        self._address = address
        self._public_address = public_address or address
        self._tables = tables
        self._wireguard = WireGuard(machine, base / "network" / "private-key")
        self._engine = EngineNetwork(engine_url, self._wireguard.name)
        self._engine_rules = EngineRules(base / "network" / "engine-with-rules")
        self._table = firewall.Table()
        self._probe = Probe()
        self._kernel = KernelView(lambda: (read_links(), read_routes()))
        self._surroundings = KernelView(lambda: (has_only_ipv6(), has_tailscale()))
        self._lock: int | None = None
        self._saved: Plan | None = None
        self._last: tuple[Plan, Applied] | None = None  # of the last pass
        self._verified: object = None  # what the rules depended on when they were last found in order
        self._tested: object = None  # the installation of the programs when they last all worked

    def call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        self._worker.call(work, done)

    def is_founder(self) -> bool:
        return presence.exists(self._founding)

    def end_founding(self) -> None:
        self._founding.unlink(missing_ok=True)

    def saved_plan(self) -> Plan | None:
        with contextlib.suppress(FileNotFoundError, msgspec.DecodeError):  # the store has it, too
            self._saved = Plan.load(self._plan_file.read_bytes())
        return self._saved

    def identity(self) -> PeerRecord:
        self._plan_file.parent.mkdir(mode=0o700, exist_ok=True)
        key = self._wireguard.keys()[1]
        is_ipv6_only, uses_tailscale = self._surroundings.current()
        return PeerRecord(self._public_address, key, has_only_ipv6=is_ipv6_only, has_tailscale=uses_tailscale)

    def survey(self, config: NetworkConfig) -> Survey:
        is_encrypted = config.mode is Mode.WIREGUARD
        missing = missing_programs("ip", "nft", *(["wg"] if is_encrypted else []))
        if missing or (is_encrypted and (missing := missing_wireguard())):
            return Survey(missing)
        overlap = collision(config, read_routes()[1])
        try:
            link_with(read_links(), self._address)
            firewall.table_names()
            return Survey("", overlap, True, self._engine.containers())
        except EngineUnavailable:
            return Survey("", overlap)
        except NetworkError as error:
            return Survey(str(error), overlap)

    # -- applying a plan -------------------------------------------------------------------------

    def apply(self, plan: Plan) -> Applied:
        self._claim_namespace()
        installation = installation_of("ip", "wg", *_OCCASIONAL), firewall.transactions.failures
        is_test = installation != self._tested
        links, (routes, other_routes) = self._kernel.current(is_forced=is_test)
        overlap = collision(plan.config, other_routes)
        if overlap and not any(route.destination == plan.config.container_range for route in routes):
            raise NetworkError(overlap)  # it could cut this machine off; a network that is in use is kept
        underlay = link_with(links, self._address)
        tunnel = self._tunnel(plan.config.mode)
        mtu = path_mtu(plan.config, underlay.mtu)
        loaded = self._tables.copy()
        generation = firewall.generation()
        firewall_state = generation, plan, underlay.name, loaded, self._last and self._last[1].engine_problem
        # Listing the rules takes ten programs.
        may_differ = is_test or generation is None or firewall_state != self._verified
        changed = {
            "rules": may_differ and self._table.load(rules.table_script(plan, underlay.name, tunnel), is_test),
            "bridge": _set_bridges(plan, links, container_mtu(underlay.mtu)),
        }
        problems: list[Exception] = [NetworkError(overlap)] if overlap else []
        driver = ""
        engine_problem = ""
        engine_rules = ""
        has_tunnel = False
        with _noted(problems):
            self._save(plan)
        with _noted(problems):
            driver, changed["tunnel"] = self._set_tunnel(plan, links, mtu, may_differ)
            has_tunnel = True
        with _noted(problems):
            if changed["bridge"] or changed.get("tunnel", True):  # routes disappear with their interface or source
                routes = read_routes()[0]
            changed["routes"] = _set_routes(plan, routes, (tunnel or underlay.name) if has_tunnel else "", mtu)
        if has_tunnel and tunnel == self._wireguard.name and tunnel not in links:
            self._wireguard.greet(plan)
        with _noted(problems):
            changed["iptables"] = may_differ and firewall.set_chains(rules.iptables_rules(plan), force=is_test)
        if plan.further:
            kernel_limits.make_room()
        if is_test:
            with _noted(problems):
                _start_other_programs(driver)
        try:
            changed["engine"] = self._engine.ensure(plan, underlay.name, container_mtu(underlay.mtu))
            changed["engine"] |= firewall.enable_forwarding()
            if (
                may_differ
                and (plan.peers or plan.further)
                and self._engine.major_version() >= direct_routing.GUARDING_SINCE
            ):
                direct_routing.admit_peers(plan, tunnel or underlay.name)
            engine_rules = self._engine_rules.problem(bool(plan.peers)) if may_differ else ""
        except EngineUnavailable as error:
            engine_problem = str(error)
        except (NetworkError, OSError) as error:
            engine_problem = str(error)
            problems.append(error)
        if self._last is not None and self._last[1].engine_problem:
            changed["engine"] = False  # it has just started
        was_in_order = self._last is not None and self._last[0] == plan and not self._last[1].problem
        repaired = tuple(part for part, has_changed in changed.items() if has_changed and was_in_order)
        lost = tuple(sorted(firewall.lost_tables(loaded))) if loaded and may_differ else ()
        self._verified = None if problems or engine_rules or lost else firewall_state
        lacks_programs = any(isinstance(problem, ProgramFailed) for problem in problems)
        self._tested = None if lacks_programs else installation
        has_foreign = firewall.transactions.take_foreign(time.monotonic())
        applied = Applied(
            driver=driver,
            mtu=mtu,
            problem=str(problems[0]) if problems else "",
            engine_problem=engine_problem,
            repaired=repaired,
            lost_tables=lost,
            engine_rules=engine_rules,
            has_foreign_change=has_foreign,
            lacks_programs=lacks_programs,
        )
        self._last = plan, applied
        return applied

    def retest_programs(self) -> None:
        self._tested = None

    def _claim_namespace(self) -> None:
        """Two hosts on one machine would undo each other's changes."""
        if self._lock is None:
            _LOCKS.mkdir(mode=0o700, exist_ok=True)
            lock = os.open(_LOCKS / str(os.stat("/proc/self/ns/net").st_ino), os.O_RDWR | os.O_CREAT, 0o600)
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                os.close(lock)
                raise NetworkError("another host manages this machine's network; set private-network = false") from None
            self._lock = lock

    def _save(self, plan: Plan) -> None:
        if plan != self._saved:
            write_atomically(self._plan_file, plan.dump(), mode=0o600, sync=True)
            self._saved = plan

    def _tunnel(self, mode: Mode) -> str:
        return {Mode.WIREGUARD: self._wireguard.name, Mode.VXLAN: VXLAN_INTERFACE, Mode.ROUTES: ""}[mode]

    def _set_tunnel(self, plan: Plan, links: dict[str, Link], mtu: int, may_differ: bool) -> tuple[str, bool]:
        """Return the driver, and whether anything had to change.

        Nothing passes through a tunnel without peers, so its settings are read only if the rules ``may_differ``, too.
        """
        name = self._tunnel(plan.config.mode)
        present = links.get(name)
        has_deleted = run_batch(f"link delete {other}" for other in links if is_tunnel(other) and other != name)
        if plan.config.mode is Mode.WIREGUARD:
            kind = present.kind if present is not None else self._wireguard.create()
            is_up = present is not None and present.is_up and present.mtu == mtu
            has_changed = False
            if plan.peers or may_differ or not is_up:
                has_changed = self._wireguard.configure(plan, present, mtu, kept_open(self._public_address, plan.peers))
            return "wireguard-go" if kind == "tun" else "kernel", has_changed or has_deleted
        return "kernel", (bool(name) and configure_vxlan(plan, present, self._address, mtu)) or has_deleted

    def remove(self) -> None:
        self._claim_namespace()
        with contextlib.suppress(EngineUnavailable):
            self._engine.delete()
        run_batch(f"link delete {name}" for name in read_links() if is_tunnel(name) or name in BRIDGES)
        set_routes(set(), read_routes()[0])
        firewall.delete_chains()
        direct_routing.remove()
        self._table.delete()
        self._plan_file.unlink(missing_ok=True)
        self._saved = self._last = None

    # -- checking --------------------------------------------------------------------------------

    def _applied(self) -> tuple[Plan, Applied]:
        if self._last is None:
            raise NetworkError("this machine has not set up the network yet")
        return self._last

    def ping_tunnels(self, subnets: Sequence[str]) -> dict[str, int]:
        received = self._wireguard.received()
        return {
            subnet: received[subnet] for subnet in subnets if subnet in received and send_ping(bridge_address(subnet))
        }

    def open_probe(self) -> bool:
        plan, applied = self._applied()
        if not applied.engine_problem:
            self._probe.open(plan.subnet, read_links()[BRIDGE].mtu)
        return not applied.engine_problem

    def check(
        self, targets: Sequence[Target], done: Callable[[list[Finding] | None, BaseException | None], None]
    ) -> None:
        def run() -> list[Finding]:
            try:
                plan, applied = self._applied()
                sessions = self._wireguard.sessions if plan.config.mode is Mode.WIREGUARD else set
                return PathCheck(plan, applied.mtu, self._probe if self._probe.is_open else None, sessions).run(targets)
            finally:
                self._checks.release()

        if self._checks.acquire(blocking=False):
            self._checker.call(run, done)
        else:
            done(None, NetworkError(f"checks_max: {CHECKS_MAX} checks are running on this machine; try again"))

    def close(self) -> None:
        """Drop the work that has not begun."""
        self._worker.close()
        self._checker.close()
        self._kernel.close()
        self._surroundings.close()


def _start_other_programs(driver: str) -> None:
    """Start the installed programs for which a pass has no work, so that a fault shows before they are needed."""
    for name in ("conntrack", "modprobe", *([driver] if driver == "wireguard-go" else [])):
        if find_program(name):
            run_program([name, "--version"])


def _set_bridges(plan: Plan, links: dict[str, Link], mtu: int) -> bool:
    """Give each subnet its bridge, and delete the others.  Return whether anything had to change."""
    wanted = plan.bridges
    has_changed = run_batch(f"link delete {name}" for name in BRIDGES if name in links and name not in wanted)
    for name, subnet in wanted.items():
        has_changed |= set_bridge(links.get(name), bridge_address(subnet), mtu, name)
    return reconnect_ports(links.values(), wanted) or has_changed


def _set_routes(plan: Plan, present: set[OwnRoute], link: str, mtu: int) -> bool:
    """``link``: the interface towards other machines; empty while it is broken."""
    config = plan.config
    source = plan.bridge_address
    wanted = {
        OwnRoute(config.container_range, metric=LAST_RESORT),  # never the default route, which is not encrypted
        OwnRoute(config.service_range, BRIDGE, source=source),
    }
    if link and config.mode is Mode.WIREGUARD:
        wanted.add(OwnRoute(config.container_range, link, source=source, mtu=mtu))
    elif link:
        for peer in plan.peers:
            gateway = bridge_address(peer.subnet) if config.mode is Mode.VXLAN else peer.address
            wanted.update(OwnRoute(subnet, link, gateway, source, mtu) for subnet in peer.subnets)
    try:
        return set_routes(wanted, present)
    except NetworkError as error:
        if config.mode is not Mode.ROUTES or "gateway" not in str(error):
            raise
    # the kernel has refused the routes to machines on other links; a check reports those paths
    accepted = read_routes()[0]
    off_link = {route for route in wanted - accepted if route.gateway}
    set_routes(wanted - off_link, accepted)
    if 2 * len({route.gateway for route in off_link}) > len(
        plan.peers
    ):  # this machine's link has at most half of the machines
        raise NetworkError(
            f"plain routes need all machines on the link of {link}; use 'argosy network enable --mode vxlan'"
        )
    return wanted - off_link != present


@contextlib.contextmanager
def _noted(problems: list[Exception]) -> Iterator[None]:
    """Note why a step fails, and go on with the next."""
    try:
        yield
    except (NetworkError, OSError) as error:
        problems.append(error)
