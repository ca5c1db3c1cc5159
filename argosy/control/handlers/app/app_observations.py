"""Commands that find out how the services of an application can be checked, and observe their containers."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.apps import service as app_service
from actors.operator.verbs.apps.rehearsal import ObserveArguments, SubjectsArguments
from actors.operator.verbs.apps.service import OpenArguments, Replica, ServiceArguments
from actors.pace import Pace
from actors.unit.sessions import SessionError
from argosy_core.rules.apps import replicas
from argosy_core.rules.apps.rehearsals import comparison
from argosy_core.rules.apps.rehearsals.comparison import Subject
from argosy_core.rules.apps.service_names import stem_of
from argosy_core.rules.container.weak_checks import only_connects
from argosy_core.rules.deploy.overlap import in_front
from argosy_core.rules.records import EndpointRecord
from argosy_core.rules.records.endpoints import endpoint_key
from argosy_core.rules.records.sides import name_on_side
from argosy_core.rules.sessions import Observation, Observe, PageRequest
from argosy_core.rules.troubles.applications.overrides import front_page
from argosy_core.rules.unitfile.spec import UnitSpec
from kernel.errors import ArgosyError, Failed, code_of

from ...call import Call
from ...state.app_records import contents
from ...state.app_services import names_of
from ...state.clones import find_clone
from ...state.units import is_timer
from .app_rehearsals import live_app
from .app_services import list_replicas

#: Seconds for which a machine holds back its answer, and for a whole observation.
_POLL_S = 2.0
_OBSERVATION_S = 120.0


class _Exchanged(msgspec.Struct):
    output: list[tuple[str, bytes]]
    code: int | None
    error: str


async def list_subjects(call: Call, args: SubjectsArguments) -> list[Subject]:
    """The containers of the live release.  Their open ports are read on their machines.

    Only an ``examined`` one gets a request.
    """
    fleet = call.fleet
    app = await live_app(call, args.name)
    pace = Pace(call.actor)
    names = names_of(fleet, args.name)
    found = []
    for unit, part in contents(fleet, args.name, app.current).parts.items():
        await pace.spend(len(part.content))
        name = names.of(unit)
        stem = stem_of(args.name, unit)
        if is_timer(unit) or args.examined not in ("", name, stem):
            continue
        spec = replicas.instance_spec(unit, part.content)
        if spec.container is None or spec.container.is_pod:
            continue
        states = (state for instance in part.units for state in fleet.states_of(instance).values())
        has_check = part.is_job or spec.is_checked or any(state.health != "none" for state in states)
        is_started = bool(part.units)
        is_weak = not part.is_job and spec.health is None and only_connects(spec.container)
        is_checked = is_started and has_check and not is_weak
        subject = Subject(
            name, spec.container.image, is_checked, is_started, part.is_job, only_connects=is_weak, stem=stem
        )
        if args.compares and is_started and not part.is_job and (replica := await _first(call, args.name, name)):
            requests = await _requests(call, replica)
            visits = [front_page(requests)] if requests and args.examined else []
            seen = await _observe(call, replica, visits, reads_memory=bool(args.examined))
            ports = comparison.fixed_ports(spec, seen.ports)
            subject = msgspec.structs.replace(
                subject, ports=ports, requests=requests, seen=seen if args.examined else None
            )
        found.append(subject)
    return found


async def observe(call: Call, args: ObserveArguments) -> Observation:
    """The ports and answers of a service in a clone."""
    find_clone(call.fleet, args.name)
    replica = await _first(call, args.name, args.service)
    return await _observe(call, replica, args.requests) if replica is not None else Observation()


async def _first(call: Call, name: str, service: str) -> Replica | None:
    return next(iter(await list_replicas(call, ServiceArguments(name, service))), None)


async def _requests(call: Call, replica: Replica) -> tuple[PageRequest, ...]:
    spec: UnitSpec | None = call.fleet.stored_units().spec(replica.unit)
    if spec is None or not spec.routes:
        return ()
    state = call.fleet.states_of(replica.unit).get(replica.machine)
    side = in_front(state).side if state is not None else 0
    key = endpoint_key(spec.service, replica.machine, name_on_side(replica.unit, side))
    if (item := await call.read(lambda store: store.live.get(key))) is None:
        raise Failed(f"the routes of {replica.unit} cannot be compared, because it does not serve them at the moment")
    return comparison.requests_of(spec, EndpointRecord.load(item.value))


async def _observe(
    call: Call, replica: Replica, requests: Sequence[PageRequest] = (), reads_memory: bool = False
) -> Observation:
    opening = app_service.OPEN_HERE.of(OpenArguments(replica.unit, Observe(tuple(requests), reads_memory)))
    output = b""
    deadline = call.actor.now() + _OBSERVATION_S
    try:
        session = str(await call.on(replica.machine, opening))
        exchange = unit_verbs.EXCHANGE_HERE(replica.unit, session, wait=_POLL_S)
        while call.actor.now() < deadline:
            answer = msgspec.convert(await call.on(replica.machine, exchange, _POLL_S + 6.0), _Exchanged)
            output += b"".join(data for _, data in answer.output)
            if answer.code == 0:
                return msgspec.json.decode(output, type=Observation)
            if answer.code is not None:
                raise Failed(f"{replica.unit} cannot be observed: {answer.error}")
    except ArgosyError as error:
        if code_of(error) != SessionError.code:
            raise
        return Observation()  # its container has just ended
    raise Failed(f"{replica.unit} could not be observed within {_OBSERVATION_S:g} s")
