"""Reads the counters and gauges of HAProxy's current worker."""

from __future__ import annotations

from argosy_core.rules.ingress.haproxy import config, listeners, passes, response_times
from argosy_core.rules.ingress.proxy import ProxyError, RouteCounts, Statistics, Traffic

from .control import BACKENDS, FRONTENDS, SERVERS, Control, fields_of, rows_of

_RESPONSES = tuple(f"hrsp_{digit}xx" for digit in range(1, 6))
_SHOW_STREAMS = f"show table {config.STREAMS}"


class Readings:
    """Serves one thread. The counts of a route never fall while the worker is the same."""

    def __init__(self) -> None:
        self._worker = ""
        self._responses: dict[str, tuple[int, ...]] = {}  # by route

    def traffic(self, control: Control, routes: tuple[str, ...]) -> dict[tuple[str, str], Traffic]:
        """HAProxy counts a server's response when its header arrives, and leaves those columns empty for TCP."""
        columns = ("svname", "stot", "cli_abrt", "bin", *_RESPONSES)
        rows = {route: control.table(SERVERS, columns, config.backend_name(route)) for route in routes}
        streams = passes.read_streams(control.ask(_SHOW_STREAMS))
        found = {}
        for route, servers in rows.items():
            for server, requests, aborted, received, *responses in servers:
                if server == config.HOLD or not all(responses):
                    continue
                key = config.stream_key(config.backend_name(route), server)
                upgrades = streams.get(key, passes.Streams()).upgrades
                counts = Traffic(int(requests), sum(map(int, responses)))
                counts = counts.with_details(
                    int(aborted), int(received), int(responses[-1]), int(responses[0]), upgrades
                )
                found[route, config.instance_of(server)] = counts
        return found

    def statistics(self, control: Control, routes: tuple[str, ...]) -> Statistics:
        """Read the figures of these routes, and those of the whole proxy."""
        show_stat = f"show stat -1 {FRONTENDS + BACKENDS + SERVERS} {config.HOLD_ID}"
        show_times = f"show table {response_times.TABLE}"
        info, stat, times_table, streams_table = control.ask_all("show info", show_stat, show_times, _SHOW_STREAMS)
        rows = dict[str, list[int]]()
        held = dict[str, int]()
        for server, name, *figures in rows_of(stat, ("svname", "pxname", "scur", "stot", "act", "bck", *_RESPONSES)):
            if server == config.HOLD:
                held[name] = int(figures[0])
            elif server in ("FRONTEND", "BACKEND"):
                rows[name] = [int(figure or 0) for figure in figures]
        if config.UNROUTED not in rows:
            raise ProxyError("HAProxy does not answer: it is being reloaded or stopped")
        self._note_worker(fields_of(info))
        names = {route: name for route in routes if (name := config.backend_name(route)) in rows}
        digests = {route: name.rpartition(":")[2] for route, name in names.items()}
        times = response_times.read(times_table)
        tracked = passes.read(times_table, streams_table)
        counts = {}
        waiting = {}
        for route, name in names.items():
            open_requests, _, up, backups, *counted = rows[name]
            of_route = tracked.get(digests[route]) or passes.Passes()
            self._responses[route] = of_route.responses(counted, self._responses.get(route, [0] * len(counted)))
            if name in held:
                waiting[route] = of_route.waiting(open_requests, held[name])
            else:  # The backups of a TCP route are its distant instances.
                up += backups
            counts[route] = RouteCounts(self._responses[route], up)
        return Statistics(
            counts,
            unrouted=rows[config.UNROUTED][1],
            connections=sum(rows[name][0] for name in config.FRONTENDS),
            health_checks=rows[listeners.READY][1] if listeners.READY in rows else 0,
            times={route: times[digest] for route, digest in digests.items() if digest in times},
            open_requests={route: rows[name][0] for route, name in names.items()},
            waiting_requests=waiting,
            worker=self._worker,
            held_requests={route: held[name] for route, name in names.items() if name in held},
        )

    def _note_worker(self, info: dict[str, str]) -> None:
        worker = f"{info['Pid']}@{info['Start_time_sec']}"
        if worker != self._worker:
            self._worker = worker
            self._responses = {}
