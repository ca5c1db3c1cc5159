"""Real HAProxy without a cluster."""

from __future__ import annotations

import subprocess
import threading
from concurrent.futures import Future
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from argosy.drivers.ingress.port import HaproxyPort
from argosy.drivers.machine.interfaces import unused_port
from argosy.drivers.units.credentials import Credentials
from argosy_core.rules.ingress.address import Address
from argosy_core.rules.ingress.front import Front
from argosy_core.rules.ingress.haproxy.request_log import Request, Search
from argosy_core.rules.ingress.haproxy.sign_on import login_name
from argosy_core.rules.ingress.haproxy.unit import DIRECTORY_VARIABLE, unit_file
from argosy_core.rules.ingress.maintenance_page import MaintenancePage
from argosy_core.rules.ingress.offers import Protection
from argosy_core.rules.ingress.proxy import Applied, Layout, ProxyError, Server, Statistics, Wanted
from argosy_core.rules.ingress.records import UNIT
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.execution import SEARCH_PATH
from argosy_core.rules.unitfile.ingress import routes
from argosy_core.rules.unitfile.ingress.passwords import Users
from argosy_core.rules.unitfile.ingress.route_options import RouteOptions
from kernel.util.atomic_file import write_atomically

from ...waiting import PATIENCE_S, wait_until
from ..network.current_engine import unpacked
from .backend import Backend


class Ingress:
    """HAProxy as its unit runs it, and the port that drives it."""

    def __init__(self, folder: Path, stack: ExitStack, search_path: str = SEARCH_PATH) -> None:
        self.http, self.https = unused_port(), unused_port()
        self.routes: dict[str, bool] = {}
        self.servers: dict[str, frozenset[Server]] = {}
        self.certificates: dict[str, bytes] = {}
        self.options: dict[str, RouteOptions] = {}
        self.users: dict[str, Users] = {}
        self.required: dict[str, frozenset[Protection]] = {}
        self.maintenance: dict[str, MaintenancePage] = {}
        self.identities: dict[str, tuple[str, ...]] = {}
        self.logins: dict[str, frozenset[Server]] = {}
        self.thumbprint = ""
        self.tokens: dict[str, str] = {}
        self.shares_checks = False
        self.front, self.is_leaving = Front(), False
        self.held: set[str] = set()
        self.guarded: set[str] = set()
        self.paused: set[str] = set()
        self.hold_s: dict[str, int] = {}
        self.exempt: set[tuple[str, str]] = set()
        self.stopping: set[str] = set()
        self.signaled: set[str] = set()
        self._folder, self._stack = folder, stack
        self._backends: dict[str, Backend] = {}
        self.restart_host()
        stack.callback(Credentials(folder).clear)
        self._call(self.port.prepare, self._wanted())
        environment = {"PATH": search_path, DIRECTORY_VARIABLE: self.port.directory}
        argv = parser.load(UNIT, unit_file(()))[0].exec_start[0].expand(environment)
        stack.callback(stack.enter_context(subprocess.Popen(argv, env=environment, cwd="/")).terminate)
        self.apply()

    def restart_host(self) -> None:
        """Replace the port with one that knows nothing."""
        self.port = HaproxyPort(self._folder, Address("127.0.0.1", self.http), Address("127.0.0.1", self.https))
        self._stack.callback(self.port.close)

    def backend(self, name: str, port: int = 0) -> Backend:
        """A running instance."""
        if name not in self._backends:
            self._backends[name] = backend = self._stack.enter_context(Backend(name, port))
            threading.Thread(target=backend.serve_forever, args=(0.05,), daemon=True).start()
            self._stack.callback(backend.shutdown)
        return self._backends[name]

    def route(self, name: str, *instances: str, tls: bool = False) -> Applied:
        """Set a route and its instances."""
        self.routes[name] = tls
        self.servers[name] = frozenset(Server(one, "127.0.0.1", self.backend(one).server_port) for one in instances)
        return self.apply()

    def guard(self, route: str, login_port: int, options: str = "", tls: bool = False) -> None:
        """Give a route an instance of its own name, and a login service that listens on a port."""
        parsed = routes.parse(f"{route},auth=http://login.sso.internal:{login_port}{options}").options
        assert parsed.auth is not None
        self.options[route] = parsed
        self.logins[login_name(parsed.auth)] = frozenset({Server("login", "127.0.0.1", login_port)})
        self.route(route, route.partition("/")[0], tls=tls)

    def apply(self) -> Applied:
        """Apply the wanted state, and wait for the reload if one is needed."""

        def settled() -> Applied | None:
            try:
                applied: Applied = self._call(self.port.apply, self._wanted())
            except ProxyError as error:
                raise OSError(str(error)) from None
            return applied if applied.is_running and not applied.is_pending else None

        return wait_until("HAProxy to be up to date", settled)

    def reload(self) -> Applied:
        """Ask for a reload as after an update of the program, and wait for its outcome."""
        self._call(self.port.apply, replace(self._wanted(), must_reload=True))
        return self.apply()

    def statistics(self) -> Statistics:
        """The counters."""
        counted: Statistics = self._call(self.port.statistics, tuple(self.routes))
        return counted

    def accepting(self, route: str) -> set[str]:
        """The instances of a route that have accepted a check."""
        return {instance for _, instance in self._call(self.port.accepting, (route,))}

    def requests(self, **filters: Any) -> list[Request]:
        """From the log."""
        found: list[Request] = self._call(partial(self.port.requests, Search(**filters)), tuple(self.routes))
        return found

    def _wanted(self) -> Wanted:
        layout = Layout(
            dict(self.routes), self.thumbprint, self.front, dict(self.options), dict(self.users), dict(self.maintenance)
        )
        held, stopping = frozenset(self.held), frozenset(self.stopping)
        return Wanted(
            replace(layout, identities=dict(self.identities), tokens=dict(self.tokens)),
            dict(self.servers),
            dict(self.certificates),
            held,
            stopping,
            self.is_leaving,
            dict(self.required),
            self.shares_checks,
            frozenset(self.paused),
            signaled=frozenset(self.signaled),
            exempt=frozenset(self.exempt),
            logins=dict(self.logins),
            guarded=frozenset(self.guarded),
            hold_s=dict(self.hold_s),
        )

    @staticmethod
    def _call(method: Any, argument: object) -> Any:
        answer: Future[Any] = Future()
        method(argument, lambda value, error: answer.set_exception(error) if error else answer.set_result(value))
        return answer.result(PATIENCE_S)


def version_3() -> str:
    """A search path with HAProxy 3 of Debian 13, which is unpacked into ``.cache/`` with its libraries."""
    libraries = "libc6 libssl3t64 liblua5.4-0 libjemalloc2 libopentracing-c-wrapper0t64".split()
    root = unpacked("haproxy-trixie", "haproxy", *libraries, suite="trixie")
    loader, script = next(root.glob("usr/lib/*/ld-linux*")), root / "haproxy"
    command = f"{loader} --library-path {loader.parent} --argv0 {script} {root}/usr/sbin/haproxy"
    write_atomically(script, f'#!/bin/sh\nexec {command} "$@"\n'.encode(), mode=0o755)
    return str(root)
