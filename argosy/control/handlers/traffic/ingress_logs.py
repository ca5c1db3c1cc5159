"""The command that shows the requests which the ingresses have logged."""

from __future__ import annotations

import re

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from actors.ingress.messages import INGRESS, FindRequests
from actors.operator.verbs.traffic.ingress import LOGS_HERE, LogsArguments
from argosy_core.rules.ingress.haproxy.request_log import REQUESTS_MAX, STATUS_PATTERN, Request, Search
from argosy_core.rules.ingress.records import SERVING
from argosy_core.rules.records import name_in
from kernel.errors import BadRequest, Failed

from ...call import Call
from ...state.ingress import items_below
from .routes import ASKED_MAX

#: More than a host name and a path have.
ROUTE_CHARS_MAX = 500


class Logs(Struct):
    """Requests, oldest first, and why those of some machines are missing."""

    requests: list[Request]
    problems: list[str]


def _search(args: LogsArguments) -> Search:
    if not re.match(STATUS_PATTERN, args.status):
        raise BadRequest(f"--status: {args.status[:20]!r} is neither a status such as 404 nor a class such as 5xx")
    if not 1 <= args.lines <= REQUESTS_MAX:
        raise BadRequest(f"--lines: from 1 to {REQUESTS_MAX}")
    host, slash, path = args.route[:ROUTE_CHARS_MAX].rstrip("/").partition("/")
    return Search(args.lines, host.lower() + slash + path, args.status, args.since)


async def find_here(call: Call, args: LogsArguments) -> list[Request]:
    """Search the log of this machine's HAProxy."""
    ingress = call.actor.system.find(INGRESS)
    found: list[Request] = await call.ask(ingress, FindRequests(_search(args))) if ingress is not None else []
    return found


async def show(call: Call, args: LogsArguments) -> Logs:
    """Merge the logs of the machines that serve."""
    fleet = call.fleet
    search = _search(args)
    logs = Logs([], [])
    await fleet.wait_until_ready()
    serving = await call.read(lambda store: items_below(store, SERVING), linearizable=False)
    asked = [fleet.find_machine(args.machine)] if args.machine else [name_in(SERVING, key) for key in serving]
    if not asked:
        raise Failed("HAProxy serves on no machine; see 'argosy ingress list'")
    if len(asked) > ASKED_MAX:
        logs.problems.append(f"only {ASKED_MAX} of {len(asked)} machines were asked; name another with --machine")
    command = LOGS_HERE(lines=args.lines, route=args.route, status=args.status, since=args.since)
    answers = await call.on_all([(machine, command) for machine in asked[:ASKED_MAX]])
    for name, answer in zip(map(fleet.machine_name, asked), answers, strict=False):
        try:
            logs.requests += [replace(one, machine=name) for one in msgspec.convert(answer, list[Request])]
        except msgspec.ValidationError:  # an error, or nonsense from an agent
            logs.problems.append(f"the requests of {name} are missing: {str(answer)[:200]}")
    logs.requests = sorted(logs.requests, key=lambda request: request.time)[-search.limit :]
    return logs
