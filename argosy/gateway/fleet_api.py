"""fleet's HTTP API, ``/fleet/v1`` (and ``/v1-alpha``), compatible with fleetctl 1.0.

A request is one or two of the operators' verbs, asked of this host's control actor.  Everybody may
read states and machines; units need the host's Unix socket, which fleetctl uses, or a token (``policy.py``).
"""

from __future__ import annotations

import base64
import binascii
import json
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import parse_qsl, unquote

from actors.operator.arguments import UnitFile
from actors.operator.command import Command
from actors.operator.verbs import machine as machine_verbs
from actors.operator.verbs import unit as unit_verbs
from argosy_core.rules.unitfile import names, syntax
from kernel.address import Address
from kernel.errors import outcome_of
from kernel.task import Task, Wait
from kernel.util.host_port import host_of

from . import policy
from .auth.operators import signed
from .http.request import HttpError, Request

#: Entities of one page (fleet's token_limit).
PAGE = 100
#: Bytes of one request.
BODY_MAX = 1024 * 1024
_STATES = {"inactive": unit_verbs.UNLOAD, "loaded": unit_verbs.LOAD, "launched": unit_verbs.START}
#: Seconds for which a unit that was told to stop is still shown as ``launched`` (:class:`Stops`).
STOP_SHOWN_S = 2.0
#: Active states of a unit that has not been told to stop yet.
_RUNNING = frozenset({"active", "activating", "reloading"})
#: Keys of a unit in a request.
_UNIT_KEYS = frozenset({"name", "desiredState", "options", "currentState", "machineID"})
PREFIXES = ("/fleet/v1/", "/v1-alpha/")

#: An object of fleet's API, as JSON; and an HTTP status with the body, if there is one.
type Entity = dict[str, Any]
type Answer = tuple[int, Entity | None]


class Stops:
    """Units that were stopped within the last seconds.

    fleet's agents took a moment to carry out an order, and ``fleetctl restart`` 1.0 relies on that: it orders
    ``loaded``, waits until the unit is ``launched``, and only then orders ``launched``.  Where the first state has
    changed by its first poll, it waits forever.
    """

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._times: dict[str, float] = {}  # the oldest first; none is older than STOP_SHOWN_S when another is added

    def add(self, unit: str) -> None:
        """Note that a running unit is being stopped."""
        self._times = {other: at for other, at in self._times.items() if other != unit and self._is_recent(at)}
        self._times[unit] = self._now()

    def __contains__(self, unit: str) -> bool:
        return unit in self._times and self._is_recent(self._times[unit])

    def _is_recent(self, at: float) -> bool:
        return self._now() < at + STOP_SHOWN_S


@dataclass(frozen=True, slots=True)
class FleetApi:
    """What all requests to fleet's API share."""

    control: Address
    stops: Stops
    #: the reason given to callers without credentials
    refusal: str


@dataclass(frozen=True, slots=True)
class _Page:
    """One page of a listing; its token has its size and its number, which counts from 1."""

    size: int
    number: int

    @property
    def begin(self) -> int:
        return (self.number - 1) * self.size

    def answer(self, name: str, entities: list[Entity]) -> Answer:
        """``entities``: from the first of this page on; any beyond its size show that another page follows."""
        page: Entity = {name: entities[: self.size]}
        if len(entities) > self.size:
            page["nextPageToken"] = _token(self.size, self.number + 1)
        return 200, page


class FleetRequest:
    """One request.  Its handler is a coroutine that continues when the control actor answers."""

    def __init__(self, api: FleetApi, request: Request) -> None:
        self._api = api
        self.request = request
        self._is_public = False

    def run(self) -> None:
        """Authorize the request and start its handler."""
        Task(self._run()).step()

    async def _run(self) -> None:
        request = self.request
        prefix = next(prefix for prefix in PREFIXES if request.path.startswith(prefix))
        parts = [unquote(part) for part in request.path[len(prefix) :].split("/") if part]
        resource = parts[0] if parts else ""
        try:
            handler = _ROUTES.get((request.method, resource, len(parts)))
            if handler is None:
                exists = any(route[1:] == (resource, len(parts)) for route in _ROUTES)
                raise HttpError(405 if exists else 404, "method not allowed" if exists else "not found")
            self._is_public = policy.is_public_fleet_route(request.method, resource)
            if not policy.may_use_fleet_api(request, resource):
                raise HttpError(403, self._api.refusal)
            status, answer = await handler(self, *parts[1:])
        except HttpError as error:
            status, answer = error.status, {"error": {"code": error.status, "message": str(error)}}
        body = b"" if answer is None else json.dumps(answer, separators=(",", ":")).encode()
        request.answer(status, body, "application/json" if body else "")

    async def _ask(self, command: Command) -> Any:
        """The answer to an operator's command."""
        message = command if self._is_public else signed(self.request, command)
        try:
            return await Wait[Any](lambda resume: self._api.control.ask_back(message, resume))
        except Exception as error:
            raise HttpError(outcome_of(error).http, str(error)) from None

    def _body(self) -> Any:
        request = self.request
        if request.header("content-type").split(";")[0].strip().lower() != "application/json":
            raise HttpError(415, "Content-Type must be application/json")
        if len(request.body) > BODY_MAX:
            raise HttpError(413, f"more than {BODY_MAX} bytes")
        try:
            return json.loads(request.body)
        except (ValueError, RecursionError) as error:
            raise HttpError(400, f"the body is not JSON: {error}") from None

    def _page(self) -> _Page:
        """The page of a listing that is asked for."""
        query = dict(parse_qsl(self.request.query, keep_blank_values=True))
        return _Page(*_decoded(query["nextPageToken"])) if "nextPageToken" in query else _Page(PAGE, 1)

    # -- units -------------------------------------------------------------------------------

    async def _units(self) -> Answer:
        page = self._page()
        records = await self._ask(unit_verbs.RECORDS(skip=page.begin, limit=page.size + 1))
        return page.answer("units", [self._entity(record) for record in records])

    async def _unit(self, name: str) -> Answer:
        for record in await self._ask(unit_verbs.RECORDS(units=[name])):
            return 200, self._entity(record)
        raise HttpError(404, "unit does not exist")

    def _entity(self, record: Mapping[str, Any]) -> Entity:
        return _entity(record, record["unit"] in self._api.stops)

    async def _put(self, name: str) -> Answer:
        """Create or replace a unit (201), or change its desired state (204)."""
        desired, content = _wanted_unit(name, self._body())
        stored = next(iter(await self._ask(unit_verbs.RECORDS(units=[name]))), None)
        if stored is None and not content:
            raise HttpError(409, "unit does not exist and options field empty")
        same = not content or (stored is not None and _pairs(stored["content"]) == _pairs(content))
        if same and not desired:
            raise HttpError(409, "must provide DesiredState to update existing unit")
        if names.parse(name).is_template and desired not in ("", "inactive"):
            raise HttpError(400, f"cannot activate template {name!r}")
        before = stored["desired"] if stored is not None else "inactive"
        wanted = desired or "inactive"
        if not same:
            file = UnitFile(name, content)
            await self._ask(unit_verbs.SUBMIT(files=[file], replace=True, unload=wanted == "inactive"))
        if wanted != before:
            # a process that was just stopped may still be running
            verb = unit_verbs.RESTART if wanted == "launched" and name in self._api.stops else _STATES[wanted]
            await self._ask(verb(units=[name], no_block=True))
            if before == "launched":
                self._api.stops.add(name)
        return 204 if same else 201, None

    async def _delete(self, name: str) -> Answer:
        await self._ask(unit_verbs.DESTROY(units=[name], no_block=True))
        return 204, None

    # -- states and machines -------------------------------------------------------------------

    async def _states(self) -> Answer:
        query = dict(parse_qsl(self.request.query))
        page = self._page()
        units = [query["unitName"]] if "unitName" in query else None
        found = await self._read_states(units, query.get("machineID", ""), page.begin, page.size + 1)
        return page.answer("states", found)

    async def _state(self, name: str) -> Answer:
        for state in await self._read_states([name], machine="", skip=0, limit=1):
            return 200, state
        raise HttpError(404, "unit does not exist")

    async def _read_states(self, units: list[str] | None, machine: str, skip: int, limit: int) -> list[Entity]:
        return [
            {
                "name": record["unit"],
                "hash": state["hash"],
                "machineID": state["machine"],
                "systemdLoadState": state["load"],
                "systemdActiveState": state["active"],
                "systemdSubState": state["sub"],
            }
            for record in await self._ask(unit_verbs.RECORDS(units=units, states_on=machine, skip=skip, limit=limit))
            for state in record["states"]
        ]

    async def _machines(self) -> Answer:
        machines = sorted(await self._ask(machine_verbs.LIST()), key=lambda row: str(row["id"]))
        found = [
            {"id": row["id"], "primaryIP": host_of(row["address"]), "metadata": row["metadata"]}
            for row in machines
            if row["state"] != "lost"
        ]
        page = self._page()
        return page.answer("machines", found[page.begin :])

    async def _patch(self) -> Answer:
        """JSON Patch of metadata: all operations are checked before the first is done."""
        body = self._body()
        if not isinstance(body, list) or not body:
            raise HttpError(400, "the body must be a list of operations")
        changes: dict[str, dict[str, str]] = {}
        for operation in body:
            machine, key, value = _operation(operation)
            changes.setdefault(machine, {})[key] = value
        unknown = changes.keys() - {row["id"] for row in await self._ask(machine_verbs.LIST())}
        if unknown:
            raise HttpError(400, f"unknown machine id {', '.join(sorted(unknown))}")
        for machine in sorted(changes):
            await self._ask(machine_verbs.METADATA(machine=machine, metadata=changes[machine]))
        return 204, None

    async def _discovery(self) -> Answer:
        resources: Entity = {}
        for method, resource, count in sorted(_ROUTES):
            if resource != "discovery":
                path = resource + "/{name}" * (count - 1)
                resources.setdefault(resource, {"methods": {}})["methods"][f"{method.lower()}{count}"] = {
                    "httpMethod": method,
                    "path": path,
                }
        return 200, {
            "kind": "discovery#restDescription",
            "discoveryVersion": "v1",
            "id": "fleet:v1",
            "name": "schema",
            "version": "v1",
            "protocol": "rest",
            "basePath": "/fleet/v1/",
            "servicePath": "fleet/v1/",
            "resources": resources,
        }


_ROUTES: dict[tuple[str, str, int], Callable[..., Awaitable[Answer]]] = {
    ("GET", "units", 1): FleetRequest._units,
    ("GET", "units", 2): FleetRequest._unit,
    ("PUT", "units", 2): FleetRequest._put,
    ("DELETE", "units", 2): FleetRequest._delete,
    ("GET", "state", 1): FleetRequest._states,
    ("GET", "state", 2): FleetRequest._state,
    ("GET", "machines", 1): FleetRequest._machines,
    ("PATCH", "machines", 1): FleetRequest._patch,
    ("GET", "discovery", 1): FleetRequest._discovery,
}


def _wanted_unit(name: str, body: Any) -> tuple[str, str]:
    """The desired state and the file in the body of a ``PUT``; either may be empty."""
    if not isinstance(body, dict) or not body.keys() <= _UNIT_KEYS:
        raise HttpError(400, "a unit has name, desiredState and options")
    if body.get("name", name) != name:
        raise HttpError(400, f"the body is about {body['name']!r}, the path about {name!r}")
    desired = body.get("desiredState") or ""
    options = body.get("options")
    if not isinstance(desired, str) or (desired and desired not in _STATES):
        raise HttpError(400, f"desiredState {desired!r}: one of {', '.join(_STATES)}")
    try:
        full = names.parse(name).full
    except names.NameError_ as error:
        raise HttpError(400, str(error)) from None
    if full != name:
        raise HttpError(400, f"{name!r}: a unit's name ends in .service or .timer")
    return desired, _content(options) if options else ""


def _entity(record: Mapping[str, Any], was_just_stopped: bool) -> Entity:
    """A unit as fleet shows it."""
    entity = {
        "name": record["unit"],
        "desiredState": record["desired"],
        "currentState": _current_state(record, was_just_stopped),
        "options": [{"section": s, "name": k, "value": v} for s, k, v in _pairs(record["content"])],
    }
    if record["machines"] and not record["is_global"]:
        entity["machineID"] = record["machines"][0]
    return entity


def _current_state(record: Mapping[str, Any], was_just_stopped: bool) -> str:
    """What the unit's machine did last with it: took it, or started it, whatever became of its process."""
    states = record["states"]
    if not states:
        return "inactive"
    if record["desired"] == "launched":
        is_launched = any(state["is_started"] for state in states)
    else:
        is_launched = was_just_stopped or any(state["active"] in _RUNNING for state in states)
    return "launched" if is_launched else "loaded"


def _pairs(content: str) -> list[tuple[str, str, str]]:
    return [(setting.section, setting.key, setting.value) for setting in syntax.read("", content).settings]


def _content(options: Any) -> str:
    """A unit file of fleet's options, in their order."""
    if not isinstance(options, list) or not options:
        raise HttpError(400, "options must be a list of section, name and value")
    lines: list[str] = []
    section = None
    for option in options:
        if (
            not isinstance(option, dict)
            or set(option) | {"value"} != {"section", "name", "value"}  # fleetctl leaves out an empty value
            or not all(isinstance(text, str) for text in option.values())
        ):
            raise HttpError(400, "an option has a section, a name and a value, which are strings")
        if (
            any("\n" in text or "\r" in text for text in (option["section"], option["name"]))
            or "]" in option["section"]
        ):
            raise HttpError(400, "a section or a name must be one line")
        if option["section"] != section:
            section = option["section"]
            lines += ([""] if lines else []) + [f"[{section}]"]
        lines.append(f"{option['name']}={_continued(option.get('value', ''))}")
    content = "\n".join(lines) + "\n"
    try:
        unitfile_pairs = _pairs(content)
    except ValueError as error:
        raise HttpError(400, str(error)) from None
    if len(unitfile_pairs) != len(options):
        raise HttpError(400, "invalid options: a value may not begin a line with a comment, or end with a backslash")
    return content


def _continued(value: str) -> str:
    """A value of several lines as systemd writes it."""
    return " \\\n".join(line.rstrip("\\ ") for line in value.replace("\r", "").split("\n"))


def _operation(operation: Any) -> tuple[str, str, str]:
    """(machine, key, value) of a JSON Patch operation; an empty value removes the key."""
    if not isinstance(operation, dict):
        raise HttpError(400, "an operation has op, path and value")
    kind = operation.get("op")
    path = operation.get("path")
    value = operation.get("value")
    if kind not in ("add", "remove", "replace"):
        raise HttpError(400, f"op {kind!r}: add, remove or replace")
    parts = path.split("/") if isinstance(path, str) else []
    if len(parts) != 4 or parts[0] or parts[2] != "metadata" or not parts[1] or not parts[3]:
        raise HttpError(400, f"path {path!r}: /MACHINE/metadata/KEY")
    if kind == "remove":
        return parts[1], parts[3], ""
    if isinstance(value, dict):  # as fleet's code had it
        value = value.get("value")
    if not isinstance(value, str) or not value:
        raise HttpError(400, f"{kind} {path}: value must be a non-empty string")
    return parts[1], parts[3], value


def _token(size: int, number: int) -> str:
    return base64.urlsafe_b64encode(size.to_bytes(2, "little") + number.to_bytes(2, "little")).decode()


def _decoded(token: str) -> tuple[int, int]:
    try:
        raw = base64.b64decode(token, altchars=b"-_", validate=True)
    except binascii.Error, ValueError:
        raw = b""
    size = int.from_bytes(raw[:2], "little")
    number = int.from_bytes(raw[2:4], "little")
    if len(raw) != 4 or not 1 <= size <= PAGE or not number:
        raise HttpError(400, "invalid value for nextPageToken")
    return size, number
