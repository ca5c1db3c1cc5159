"""Keeps a running HAProxy and its files in line with what is wanted.  Everything here blocks.

Servers and certificates change through the runtime API; routes, and whatever that API refuses, by a reload.  HAProxy
itself is the only record of its state, so a new host process takes it over by asking.
"""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Collection, Mapping
from contextlib import ExitStack, suppress

from argosy_core.rules.ingress.haproxy import config, enforcement, listeners, waiting_room
from argosy_core.rules.ingress.haproxy.unit import CONFIG
from argosy_core.rules.ingress.proxy import HOLD_S, Applied, Layout, ProxyError, Wanted
from argosy_core.rules.ingress.records import UNIT

from . import logged_requests, open_requests, requirements, trial
from .addresses import Addresses
from .control import Control, NotRunning, Processes
from .files import Files
from .tcp_ports import TcpPorts
from .workers import CurrentWorker, OldWorkers, Servers

logger = logging.getLogger("argosy.ingress")

#: Seconds between two reloads, and after one that failed.
RELOAD_GAP_S = 0.5
FAILED_RELOAD_GAP_S = 10.0
#: Seconds that a reload may take, and between two looks at it.
RELOAD_S_MAX = 60.0
RELOAD_POLL_S = 0.01
#: Seconds without a change of servers after which the files are written; with many routes that takes a while.
SAVE_AFTER_S = 1.0
#: Seconds after which they are written even though the servers keep changing.
SAVE_AFTER_S_MAX = 5.0
_REJECTED = "HAProxy refuses its new configuration and keeps the old routes, except those whose protection changes"


class Driver:
    """HAProxy on one machine.  Methods raise :class:`ProxyError` and ``OSError``."""

    def __init__(self, files: Files, machine: config.Machine) -> None:
        self._files = files
        self._machine = machine
        self._control = Control(files.directory)
        self._addresses = Addresses()
        self._worker: CurrentWorker | None = None
        self._old_workers = OldWorkers(self._control)
        self._tcp_ports = TcpPorts(machine)
        self._layout: Layout | None = None  # the wanted one, as far as this machine can serve it
        # of that layout
        self._identity = ""
        self._markers = dict[str, str]()
        self._working: tuple[str, Layout] | None = None  # the last one that a worker had, after its identity
        self._objection = ""  # of HAProxy to the wanted one
        self._pems: Mapping[str, bytes] | None = None  # those in the files
        self._certificates: dict[str, str] = {}  # the host name of each of those files
        self._refused: list[str] = []
        self._servers: Servers = {}
        self._held: frozenset[str] = frozenset()  # backends
        self._held_until: dict[str, float] = {}  # by route that is or was paused
        self._lapses: dict[str, int] = {}  # the entries of the map of pauses
        self._save_at = self._save_by = math.inf  # if nothing else changes, and at the latest
        self._needs_reload = False
        self._reload_at = 0.0
        self._is_leaving = False
        self._shares_checks = False

    def prepare(self, wanted: Wanted | None) -> None:
        """See :meth:`argosy_core.rules.ingress.proxy.Proxy.prepare`."""
        requirements.check(self._machine)
        self._worker = None
        if wanted is not None and wanted.layout is not None and wanted.certificates is not None:
            self._shares_checks = wanted.shares_checks
            self._note_holds(wanted)
            self._files.create()
            self._pems = None
            self._save_certificates(wanted.certificates)
            layout = self._note_layout(wanted.layout, ())
            if self._save_if_accepted(layout, wanted) is None and not self._files.exist():
                raise ProxyError(f"HAProxy refuses its configuration: {self._objection}")
        elif not self._files.exist():
            raise ProxyError("this machine cannot read the routes and certificates until the cluster has a quorum")
        self._files.write(listeners.NOTICE_FILE, b"")

    def apply(self, wanted: Wanted) -> Applied:
        """See :meth:`argosy_core.rules.ingress.proxy.Proxy.apply`."""
        if not self._files.exist():
            return Applied(is_running=False)
        try:
            with ExitStack() as until_applied:
                return self._apply(wanted, until_applied)
        except NotRunning:
            self._worker = None
            return Applied(is_running=False)
        except ProxyError:
            self._worker = None
            raise

    def _apply(self, wanted: Wanted, until_applied: ExitStack) -> Applied:
        processes = self._control.processes()
        worker = self._current(processes)
        self._needs_reload |= wanted.must_reload
        self._is_leaving = wanted.is_leaving
        self._shares_checks = wanted.shares_checks
        worker.set_leaving(wanted.is_leaving)
        is_due = time.monotonic() >= self._reload_at
        layout = self._note_layout(wanted.layout, worker.frontends) if wanted.layout is not None else None
        servers, withheld = self._permitted(wanted, worker.markers)
        self._note_holds(wanted)
        expects_reload = worker.identity != self._identity and not (processes.has_failed or self._objection)
        try:
            worker.set_held(self._held | withheld if expects_reload else self._held)  # before the last server leaves
            worker.set_paused(self._lapses)
            worker.set_servers(servers, self._shares_checks)
        except ProxyError as error:
            if wanted.layout is None or not is_due:
                raise
            self._fall_back(error)
        if wanted.certificates is not None:
            self._set_certificates(worker, wanted.certificates)
        is_stale = False
        if layout is not None:
            is_stale = self._needs_reload or worker.identity != self._identity
            if is_stale and is_due and (previous := self._save_if_accepted(layout, wanted)) is not None:
                until_applied.enter_context(logged_requests.kept_across_reload(self._control, self._files))
                processes = self._reload(processes)
                is_stale = False
                if processes.has_failed:
                    self._write(previous, {})
                worker = self._current(processes)
                servers, _ = self._permitted(wanted, worker.markers)
                worker.set_servers(servers, self._shares_checks)
            if not is_stale and worker.identity == self._identity:
                self._working = (self._identity, layout)
                self._objection = ""
            if self._working is not None and self._working[0] == worker.identity:
                self._save_when_quiet(self._working[1], servers)
        busy = worker.collect(wanted.stopping, wanted.signaled)
        busy |= self._old_workers.busy(processes.old_workers, servers, wanted.stopping)
        is_pending = is_stale and not (processes.has_failed or self._objection)
        instances = frozenset(map(config.instance_of, busy))
        has_layout = layout is not None and worker.identity == self._identity
        return Applied(
            is_running=True,
            busy=instances,
            is_pending=is_pending,
            problem=self._problem(processes),
            reloads=processes.reloads,
            has_layout=has_layout,
            busy_routes=self._busy_routes(wanted.paused, processes),
            awaits_reload=self._needs_reload,
        )

    def _note_holds(self, wanted: Wanted) -> None:
        """A route stays held after its pause, so that an instance which stumbles over the queue fails no request."""
        now = time.monotonic()
        recent = {route: end for route, end in self._held_until.items() if end > now and wanted.servers.get(route)}
        self._held_until = recent | {route: now + wanted.hold_s.get(route, HOLD_S) for route in wanted.paused}
        expecting = frozenset(map(config.backend_name, wanted.held.union(self._held_until)))
        # A guarded route stays out of the map of pauses, whose entries make each request run a script.
        self._held = expecting.union(map(config.backend_name, wanted.guarded))
        lapse = (int(time.time()) + waiting_room.LAPSE_S) * 1000
        exemptions = [waiting_room.exemption(config.backend_name(route), address) for route, address in wanted.exempt]
        self._lapses = dict.fromkeys([*exemptions, *expecting], 0)
        self._lapses |= dict.fromkeys(map(config.backend_name, wanted.paused), lapse)
        for route, seconds in wanted.hold_s.items():
            self._lapses[waiting_room.hold_entry(config.backend_name(route))] = seconds

    def _busy_routes(self, routes: Collection[str], processes: Processes) -> frozenset[str]:
        """Return those of these routes for which any worker still has a request at an instance."""
        by_backend = {config.backend_name(route): route for route in routes}
        found = (open_requests.read(self._control, by_backend, worker) for worker in (0, *processes.old_workers))
        return frozenset(by_backend[backend] for requests in found for backend, _ in requests.busy)

    def _current(self, processes: Processes) -> CurrentWorker:
        if self._worker is None or self._worker.pid != processes.worker:
            self._worker = CurrentWorker(self._control, processes.worker)
        return self._worker

    def _note_layout(self, wanted: Layout, frontends: Collection[str]) -> Layout:
        layout = self._tcp_ports.usable(wanted, frontends)
        if layout is not self._layout:
            self._layout, self._markers = layout, enforcement.markers(layout)
            self._identity = config.identity(self._machine, layout)
        return layout

    def _permitted(self, wanted: Wanted, markers: Collection[str]) -> tuple[Servers, set[str]]:
        """The servers for a configuration with these markers, and the backends from which some are withheld."""
        withheld = enforcement.withheld(wanted, self._markers, markers)
        rest = {route: wanted.servers[route] - some for route, some in withheld.items() if some}
        servers = {**wanted.servers, **rest, **wanted.logins}
        if wanted.shares_checks:
            servers |= config.substitutes(servers)
        return self._addresses.backends(servers), set(map(config.backend_name, rest))

    def _fall_back(self, error: ProxyError) -> None:
        if isinstance(error, NotRunning):
            raise error
        logger.warning("%s; it is reloaded instead", error)
        self._needs_reload = True

    def _set_certificates(self, worker: CurrentWorker, pems: Mapping[str, bytes]) -> None:
        self._save_certificates(pems)
        if not self._needs_reload:
            try:
                worker.set_certificates(self._certificates, pems)
            except ProxyError as error:  # for example, a chain that is larger than its buffer
                self._fall_back(error)

    def _problem(self, processes: Processes) -> str:
        if self._objection:
            return f"{_REJECTED}: {self._objection}"
        if processes.has_failed:
            return f"{_REJECTED}; see 'argosy unit logs {UNIT}'"
        if self._refused:
            return f"OpenSSL refuses the certificate of {self._refused[0]}; replace it with 'argosy certificate add'"
        return self._tcp_ports.problem

    def _reload(self, before: Processes) -> Processes:
        self._control.run(config.ANNOUNCE_RELOAD)
        self._control.begin_reload()
        self._worker = None
        deadline = time.monotonic() + RELOAD_S_MAX
        while time.monotonic() < deadline and self._files.exist():
            with suppress(ProxyError):
                now = self._control.processes()
                if now.reloads < before.reloads or (now.reloads > before.reloads and self._has_settled(before, now)):
                    self._needs_reload = now.has_failed
                    self._reload_at = time.monotonic() + (FAILED_RELOAD_GAP_S if now.has_failed else RELOAD_GAP_S)
                    return now
            time.sleep(RELOAD_POLL_S)
        raise ProxyError(f"HAProxy has not finished a reload; see 'argosy unit logs {UNIT}'")

    def _has_settled(self, before: Processes, now: Processes) -> bool:
        """Whether the reload has failed, or the worker that it replaces has stopped accepting connections."""
        return now.has_failed or self._control.info(before.worker).get("Stopping") != "0"

    # -- files --------------------------------------------------------------------------------

    def _save_certificates(self, pems: Mapping[str, bytes]) -> None:
        if pems is not self._pems:
            self._certificates, self._refused = self._files.write_certificates(pems)
            self._pems = pems

    def _save_when_quiet(self, layout: Layout, servers: Servers) -> None:
        """A restart without the host's help, or without a quorum, begins with the files."""
        now = time.monotonic()
        if servers != self._servers:
            self._servers, self._save_at = servers, now + SAVE_AFTER_S
            self._save_by = min(self._save_by, now + SAVE_AFTER_S_MAX)
        if now >= min(self._save_at, self._save_by):
            self._write(self._contents(layout, servers), servers)

    def _save_if_accepted(self, layout: Layout, wanted: Wanted) -> dict[str, bytes] | None:
        """Write the files of a new layout, and return those that they replace; None if HAProxy objects."""
        servers, _ = self._permitted(wanted, self._markers)
        contents = self._contents(layout, servers)
        self._objection = trial.objection(self._files.directory, contents)
        if self._objection:
            self._reload_at = time.monotonic() + FAILED_RELOAD_GAP_S
            return None
        previous = self._files.read(contents)
        self._write(contents, servers)
        return previous

    def _contents(self, layout: Layout, servers: Servers) -> dict[str, bytes]:
        listed = {name: found.values() for name, found in servers.items()}
        text = config.configuration(self._machine, layout, listed, self._held, self._shares_checks)
        files = {**config.maps(layout), **config.scripts(self._machine), CONFIG: text}
        files[waiting_room.PAUSES_MAP] = "".join(f"{backend} {lapse}\n" for backend, lapse in self._lapses.items())
        return {name: text.encode() for name, text in (listeners.files(layout.front, self._is_leaving) | files).items()}

    def _write(self, contents: Mapping[str, bytes], servers: Servers) -> None:
        for name, content in contents.items():
            self._files.write(name, content)
        self._servers = servers
        self._save_at = math.inf
        self._save_by = math.inf
