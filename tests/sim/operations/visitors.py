"""A visitor who asks once a second, through a proxy that holds and forwards requests as HAProxy does.

A site without a route gets a task each second instead, which waits in a queue until a worker takes it.
"""

from __future__ import annotations

import math
from bisect import bisect_left
from collections import Counter
from dataclasses import dataclass, field
from enum import Enum, auto

from argosy_core.rules.ingress.haproxy import request_log
from argosy_core.rules.ingress.haproxy.response_times import BOUNDS_MS, ResponseTimes
from argosy_core.rules.ingress.proxy import HOLD_S, Done, RouteCounts, Server, Statistics, Traffic, Wanted
from kernel.sim import World

from ..ingress.edge import SimProxy
from .programs import Program, Programs
from .sites import HOST

#: The seconds that a quick request takes, and those between two looks at the requests that wait.
STEP_S = 0.25
#: The seconds after which a visitor gives up a request that was forwarded.
_PATIENCE_S = 60.0


class Result(Enum):
    OPEN = auto()
    ANSWERED = auto()
    FAILED = auto()
    MAINTENANCE_PAGE = auto()


@dataclass(eq=False)
class Request:
    began: float
    #: The seconds for which the programs work on it.
    work_s: float = STEP_S
    path: str = "/"
    ended: float = 0.0
    result: Result = Result.OPEN
    why: str = ""
    #: The ingress that has it, and the instance to which that has sent it.
    proxy: Proxy | None = None
    instance: str = ""
    sent_at: float = 0.0
    #: The programs that work on it.
    way: list[Program] = field(default_factory=list)

    @property
    def waited_s(self) -> float:
        return max(0.0, self.ended - self.began - self.work_s)


class Proxy(SimProxy):
    """A proxy that knows its open requests, and which of its servers accept connections."""

    def __init__(self, programs: Programs, world: World) -> None:
        super().__init__()
        self.open: list[Request] = []
        self.closed: list[Request] = []
        self.sent = Counter[str]()  # by instance, like the next two
        self.answered = Counter[str]()
        self.errors = Counter[str]()
        self.times = Counter[int]()  # of the responses, by bucket
        self.held_times = Counter[int]()
        self._programs = programs
        self._world = world
        self._held_until = 0.0

    def open_ports(self) -> list[int]:
        return [80, 443]

    def apply(self, wanted: Wanted, done: Done) -> None:
        current = {server.instance for server in wanted.servers.get(HOST, ())}
        forwarded = {request.instance for request in self.open if request.instance}
        self.busy = frozenset(forwarded - current)
        self.busy_routes = wanted.paused if forwarded else frozenset()
        if not current:
            self._held_until = 0.0
        if HOST in wanted.paused:
            self._held_until = self._world.now + wanted.hold_s.get(HOST, HOLD_S)
        super().apply(wanted, done)
        self.history.clear()

    def servers(self) -> list[tuple[Server, Program]]:
        """Return the servers that accept connections."""
        servers = sorted(self.wanted.servers.get(HOST, ())) if self.wanted is not None else ()
        pairs = ((server, self._programs.at(server.host)) for server in servers)
        return [(server, program) for server, program in pairs if program and program.listens_on(server.port)]

    @property
    def is_holding(self) -> bool:
        return HOST in self.wanted.held | self.wanted.guarded or self._world.now < self._held_until

    def accepting(self, routes: tuple[str, ...], done: Done) -> None:
        done({(HOST, server.instance) for server, _ in self.servers()}, None)

    def statistics(self, routes: tuple[str, ...], done: Done) -> None:
        counts = RouteCounts(tuple(self.responses), len(self.servers()))
        open_requests = dict.fromkeys(routes, len(self.open))
        waiting = dict.fromkeys(routes, sum(bool(request.instance) for request in self.open))
        times = dict.fromkeys(routes, ResponseTimes(self.times.copy(), held=self.held_times.copy()))
        held = dict.fromkeys(routes, sum(not request.instance for request in self.open))
        done(Statistics(dict.fromkeys(routes, counts), 0, 0, 0, times, open_requests, waiting, "", held), None)

    def requests(self, search: request_log.Search, routes: tuple[str, ...], done: Done) -> None:
        epoch = next(iter(self._world.machines.values())).wall() - self._world.now
        statuses = ((one, 200 if one.result is Result.ANSWERED else 503) for one in self.closed)
        found = [
            request_log.Request(one.ended + epoch, "", "GET", HOST, one.path, HOST, status, 0, 0, "", "")
            for one, status in statuses
            if search.status in ("", f"{status // 100}xx")
        ]
        done(found[-search.limit :], None)

    def traffic(self, routes: tuple[str, ...], done: Done) -> None:
        counts = {one: Traffic(self.sent[one], self.answered[one]) for one in self.sent}
        done({(HOST, one): own.with_details(errors=self.errors[one]) for one, own in counts.items()}, None)


class Visitors:
    """Sends the requests, and keeps all of them. ``entrance`` is the proxy to which the site's name leads."""

    def __init__(self, world: World, programs: Programs, entrance: Proxy) -> None:
        self.requests: list[Request] = []
        #: The seconds after which a program answers with an error if the next one hangs, as nginx does.
        self.timeout_s = math.inf
        self.work_s = STEP_S
        #: What they ask for. Nobody comes while it is empty.
        self.path = "/"
        self._open: list[Request] = []
        self._world = world
        self._programs = programs
        self._site = programs.site
        self._entrance = entrance
        self._turns = 0
        self._is_stepping = False
        self._visit()

    def _visit(self) -> None:
        if self.path:
            self._send(Request(self._world.now, self.work_s, self.path))
        self._world.call_later(1.0, self._visit)

    def _send(self, request: Request) -> None:
        if self._site.has_route:
            request.proxy = self._entrance
            request.proxy.open.append(request)
        self.requests.append(request)
        self._open.append(request)
        if not self._is_stepping:
            self._step()

    def _step(self) -> None:
        for request in list(self._open):
            if request.way:
                self._answer(request)
            elif request.proxy is not None:
                self._forward(request, request.proxy)
            elif not self._take_task(request):
                break  # The later tasks have to wait, too.
        self._is_stepping = bool(self._open)
        if self._open:
            self._world.call_later(STEP_S, self._step)

    def _forward(self, request: Request, proxy: Proxy) -> None:
        wanted = proxy.wanted
        may_wait = wanted is not None and self._world.now < request.began + wanted.hold_s.get(HOST, HOLD_S)
        if wanted is None or wanted.layout is None or HOST not in wanted.layout.routes:
            self._end(request, Result.FAILED, "the ingress does not have the route")
        elif HOST in wanted.layout.maintenance:
            self._end(request, Result.MAINTENANCE_PAGE)
        elif not (servers := proxy.servers()):
            if not (proxy.is_holding and may_wait):
                self._end(request, Result.FAILED, "the ingress has no instance")
        elif not (HOST in wanted.paused and may_wait):
            server, program = self._take_turn(servers)
            request.instance = server.instance
            request.sent_at = self._world.now
            proxy.sent[server.instance] += 1
            request.way, missing = self._way_from(program)
            if missing:
                self._respond(request, Result.FAILED, f"{request.way[-1].service.name} cannot reach {missing}")

    def _take_task(self, request: Request) -> bool:
        workers = [program for program in self._programs.running(self._site.entry.name) if program.is_up]
        way, missing = self._way_from(workers[0]) if workers else ([], self._site.entry.name)
        if not missing:
            request.way = way
            request.sent_at = self._world.now
        return not missing

    def _way_from(self, program: Program) -> tuple[list[Program], str]:
        """Return the programs that a request passes, and the service at which it gets no further."""
        way = [program]
        while called := way[-1].service.calls:
            candidates = list(self._programs.named(called))
            if not candidates or not (chosen := self._take_turn(candidates)).listens_on(way[-1].called_port):
                return way, called
            way.append(chosen)
        return way, ""

    def _take_turn(self, candidates: list):
        self._turns += len(candidates) > 1
        return candidates[self._turns % len(candidates)]

    def _answer(self, request: Request) -> None:
        ended = next((program for program in request.way if not program.is_alive), None)
        if ended is None and any(program.hangs() for program in request.way):
            if self._world.now > request.sent_at + self.timeout_s:
                self._respond(request, Result.FAILED, "it has timed out")
            elif self._world.now > request.sent_at + _PATIENCE_S:
                self._end(request, Result.FAILED, "it gets no answer")
        elif ended is None and self._world.now < request.sent_at + request.work_s - STEP_S / 2:
            return
        elif ended is None and any(program.errs() for program in request.way):
            self._respond(request, Result.FAILED, "it gets a server error")
        elif ended is None and all(map(self._programs.write, request.way)):
            self._respond(request, Result.ANSWERED)
        elif request.proxy is None:
            request.way = []  # The queue delivers the task again.
        else:
            self._respond(request, Result.FAILED, f"{ended} has ended meanwhile" if ended else "a write has failed")

    def _respond(self, request: Request, result: Result, why: str = "") -> None:
        if request.proxy is not None:
            request.proxy.answered[request.instance] += 1
            request.proxy.errors[request.instance] += result is Result.FAILED
            bucket = bisect_left(BOUNDS_MS, 1000 * (self._world.now - request.began))
            request.proxy.times[bucket] += 1
            request.proxy.held_times[bucket] += request.sent_at > request.began + STEP_S
        self._end(request, result, why)

    def _end(self, request: Request, result: Result, why: str = "") -> None:
        request.ended = self._world.now
        request.result = result
        request.why = why
        self._open.remove(request)
        if request.proxy is not None:
            request.proxy.open.remove(request)
            request.proxy.closed.append(request)
            request.proxy.responses[1 if result is Result.ANSWERED else 4] += 1
