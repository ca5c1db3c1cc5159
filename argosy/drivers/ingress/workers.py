"""The servers and certificates of HAProxy's worker processes, read and changed through the runtime API."""

from __future__ import annotations

import time
from collections.abc import Collection, Mapping

from argosy_core.rules.ingress.haproxy import config, enforcement, listeners, waiting_room
from argosy_core.rules.ingress.proxy import ProxyError, Server

from . import open_requests
from .control import BACKENDS, FRONTENDS, SERVERS, Control
from .open_requests import ServerId

#: Servers by their backend and name.
Servers = Mapping[str, Mapping[str, Server]]
#: Seconds between attempts to delete a server; HAProxy refuses that while it keeps idle connections to it.
DELETE_AGAIN_S = 2.0
#: Seconds that a server must have been down before its requests are ended: longer than an attempt to connect.
UNREACHABLE_S = 3
#: New certificates beyond which a reload is faster; changes of servers wait for either.
CERTIFICATES_AT_ONCE_MAX = 100
_NONE: Mapping[str, Server] = {}


def _of_instances(servers: set[ServerId], instances: Collection[str]) -> set[ServerId]:
    return {(backend, name) for backend, name in servers if config.instance_of(name) in instances}


def _is_unreachable(check_status: str, cause: str) -> bool:
    """Return whether a server's last check shows that its machine does not answer.  One that refuses is alive.

    While the next check runs, HAProxy marks the status with an asterisk and omits the cause.  Only the cause, which is
    the C library's text, tells a refusal from a missing route.
    """
    return check_status.endswith("L4TOUT") or (check_status in ("L4CON", "SOCKERR") and "refused" not in cause)


class CurrentWorker:
    """The worker that accepts connections.  After a :class:`ProxyError` its state must be read again."""

    def __init__(self, control: Control, pid: int) -> None:
        self.pid = pid
        self._control = control
        info = control.info()
        if info.get("Pid") != str(pid):
            raise ProxyError("HAProxy does not answer: it is being reloaded or stopped")
        #: see :func:`argosy_core.rules.ingress.haproxy.config.identity`
        self.identity = info.get("description", "")
        self.frontends = {name for (name,) in control.table(FRONTENDS, ("pxname",))}
        backends = {name for (name,) in control.table(BACKENDS, ("pxname",))}
        #: see :func:`argosy_core.rules.ingress.haproxy.enforcement.markers`
        self.markers = {name for name in backends if name.startswith(enforcement.PREFIX)}
        self._used: dict[str, set[str]] = {name: set() for name in backends if name.startswith(config.ROUTE_PREFIX)}
        #: servers that get no new requests, and when to try next to delete each
        self._leaving: dict[tuple[str, str], float] = {}
        #: those of them that are being stopped on purpose, and may use their whole grace period
        self._finishing: set[ServerId] = set()
        self._is_held: dict[str, bool] = {}  # by backend; empty if an earlier version has written the configuration
        self._weights: dict[ServerId, int] = {}
        for backend, name, status, weight in control.table(SERVERS, ("pxname", "svname", "status", "uweight")):
            self._weights[backend, name] = int(weight)
            if name == config.HOLD:
                self._is_held[backend] = not status.startswith("MAINT")
            elif backend in self._used:
                self._used[backend].add(name)
                if not status.startswith("UP"):  # DOWN hides whether it is drained, so its state is set again
                    self._used[backend].remove(name)
                    self._leaving[backend, name] = 0.0
        self._unsure = set(self._leaving)
        self._applied: dict[str, Mapping[str, Server]] = {}
        self._lost: dict[str, set[str]] = {}  # by backend, the used servers whose machines are lost
        listed = control.ask(f"show ssl crt-list {config.CERTIFICATE_LIST}").split()
        self._certificates = {word for word in listed if word.startswith("certificate-")}
        self._is_leaving: bool | None = None
        entries = (line.split() for line in control.ask(f"show map {waiting_room.PAUSES_MAP}").splitlines())
        self._lapses = {entry[1]: int(entry[2]) for entry in entries if entry and entry[0].startswith("0x")}

    def set_leaving(self, is_leaving: bool) -> None:
        """Let the health path fail or pass; the configuration of an earlier version has none."""
        if is_leaving != self._is_leaving:
            self._control.run(listeners.set_leaving(is_leaving), "Unknown ACL")
            self._is_leaving = is_leaving

    def set_held(self, backends: Collection[str]) -> None:
        """Let the requests of exactly these backends wait while they find no server."""
        for backend, was_held in self._is_held.items():
            if was_held != (backend in backends):
                self._control.run(f"set server {backend}/{config.HOLD} state {'maint' if was_held else 'ready'}")
                self._is_held[backend] = not was_held

    def set_paused(self, lapses: Mapping[str, int]) -> None:
        """Give the map of pauses exactly these entries.  The configuration of an earlier version has no such map."""
        for backend, lapse in lapses.items() - self._lapses.items():
            verb = "set" if backend in self._lapses else "add"
            self._control.run(f"{verb} map {waiting_room.PAUSES_MAP} {backend} {lapse}", "Unknown map")
        for backend in self._lapses.keys() - lapses.keys():
            self._control.run(f"del map {waiting_room.PAUSES_MAP} {backend}", "Unknown map")
        self._lapses = dict(lapses)

    def set_servers(self, wanted: Servers, shares_checks: bool = False) -> None:
        """Add and drain servers; those of backends that this worker lacks have to wait for a reload."""
        for backend, used in self._used.items():
            servers = wanted.get(backend, _NONE)
            if self._applied.get(backend) is not servers:
                lost = {name for name, server in servers.items() if server.is_lost}
                for name in (lost & used).intersection(self._applied.get(backend, ())) - self._lost.pop(backend, set()):
                    self._control.run(config.use_server(backend, servers[name]))
                if lost:
                    self._lost[backend] = lost
                for name in servers.keys() - used:
                    if shares_checks and (backend, name) in self._leaving and (backend, name) not in self._unsure:
                        self._delete(backend, name)  # It would keep the result of its predecessor's check for long.
                    self._use(backend, name, servers[name], len(servers) if shares_checks else 1)
                self._weigh(backend, servers)
                for name in used - servers.keys():
                    self._drain(backend, name)
                self._applied[backend] = servers
        for backend, name in self._unsure & self._leaving.keys():
            self._drain(backend, name)
        self._unsure = set()

    def _use(self, backend: str, name: str, server: Server, sharing: int) -> None:
        if self._leaving.pop((backend, name), None) is None:
            self._control.run(config.add_server(backend, server, sharing), "New server registered")
            self._weights[backend, name] = server.weight
        else:
            self._control.run(config.use_server(backend, server))
            self._control.ask(config.note_draining(backend, name, False))
        self._used[backend].add(name)

    def _weigh(self, backend: str, servers: Mapping[str, Server]) -> None:
        for name, server in servers.items():
            if self._weights[backend, name] != server.weight:
                self._control.run(f"set server {backend}/{name} weight {server.weight}")
                self._weights[backend, name] = server.weight

    def _drain(self, backend: str, name: str) -> None:
        """Not the state ``maint``, which would end the checks."""
        self._control.run(f"{config.note_draining(backend, name, True)}; set server {backend}/{name} state drain")
        self._used[backend].discard(name)
        self._leaving[backend, name] = 0.0

    def collect(self, stopping: Collection[str] = (), signaled: Collection[str] = ()) -> set[str]:
        """Delete the drained servers that are unused; returns the names of those that have requests.

        ``stopping``: the instances whose streams are closed.  ``signaled``: those that may still close theirs.
        """
        now = time.monotonic()
        leaving = set(self._leaving)
        self._finishing = (self._finishing & leaving) | _of_instances(leaving, {*stopping, *signaled})
        due = [server for server, when in self._leaving.items() if when <= now]
        found = open_requests.read(self._control, {backend for backend, _ in due})
        open_requests.close(self._control, _of_instances(found.streaming.intersection(due), stopping))
        for backend, name in set(due) - found.servers:
            self._delete(backend, name)
        for backend in {backend for backend, _ in found.servers.intersection(due)}.union(self._lost):
            self._abandon_unreachable(backend)
        return {name for _, name in found.busy.intersection(due)}

    def _delete(self, backend: str, name: str) -> None:
        """Delete a drained server.  If it still has connections, plan the next attempt."""
        answer = self._control.ask(f"set server {backend}/{name} state maint; del server {backend}/{name}")
        if "Server deleted" in answer:
            del self._leaving[backend, name]
            del self._weights[backend, name]
            self._control.ask(config.note_draining(backend, name, False))
        else:
            self._leaving[backend, name] = time.monotonic() + DELETE_AGAIN_S

    def _abandon_unreachable(self, backend: str) -> None:
        """End the requests that wait for a lost machine."""
        rows = self._control.table(SERVERS, ("svname", "status", "lastchg", "check_status", "last_chk"), backend)
        for name, status, seconds, check_status, cause in rows:
            if (backend, name) in self._finishing:
                continue
            is_lost = (
                status.startswith("DOWN") and int(seconds) >= UNREACHABLE_S and _is_unreachable(check_status, cause)
            )
            if is_lost and ((backend, name) in self._leaving or name in self._lost.get(backend, ())):
                self._control.run(f"shutdown sessions server {backend}/{name}")

    def set_certificates(self, hosts: Mapping[str, str], pems: Mapping[str, bytes]) -> None:
        """Serve these files, each for its host name.  New ones come first, so that no name is ever without one."""
        added = hosts.keys() - self._certificates
        if len(added) > CERTIFICATES_AT_ONCE_MAX:
            raise ProxyError(f"HAProxy gets {len(added)} certificates at once")
        for name in added:
            new, load, commit, add = config.add_certificate(name, hosts[name], pems[hosts[name]])
            self._control.run(new, "New empty certificate store")
            self._control.run(load, "Transaction created")
            self._control.run(commit, "Committing", "Success")
            self._control.run(add, "Inserting", "Success")
            self._certificates.add(name)
        for name in self._certificates - hosts.keys():
            self._control.run(f"del ssl crt-list {config.CERTIFICATE_LIST} {name}; del ssl cert {name}", "deleted")
            self._certificates.remove(name)


class OldWorkers:
    """Workers that a reload has replaced.  They send no new requests to instances, but finish those that they have."""

    def __init__(self, control: Control) -> None:
        self._control = control
        self._open: dict[int, set[tuple[str, str]]] = {}  # by process: the servers that had requests when last seen

    def busy(self, pids: tuple[int, ...], wanted: Servers, stopping: Collection[str] = ()) -> set[str]:
        """The names of the servers that are not wanted any more and still have requests of these workers.

        ``stopping``: the instances whose streams are closed.
        """
        self._open = {pid: servers for pid, servers in self._open.items() if pid in pids}
        busy: set[str] = set()
        for pid in pids:
            if pid not in self._open:
                self._note(pid)
            servers = self._open[pid]
            unwanted = {(backend, name) for backend, name in servers if name not in wanted.get(backend, _NONE)}
            still = open_requests.read(self._control, {backend for backend, _ in unwanted}, pid)
            open_requests.close(self._control, _of_instances(unwanted & still.streaming, stopping), pid)
            servers -= unwanted - still.servers
            busy |= {name for _, name in unwanted & still.busy}
        return busy

    def _note(self, pid: int) -> None:
        if self._control.info(pid).get("Stopping") == "0":
            raise ProxyError("HAProxy does not answer: it is being reloaded or stopped")
        self._open[pid] = open_requests.read(self._control, old_worker=pid).servers
