"""Finds the volumes that an image declares.

Only an engine knows the mirrors, proxies and certificates with which a registry is reached, and it reads the
configuration of an image only by pulling it.
"""

from __future__ import annotations

from contextlib import suppress
from itertools import islice

import msgspec

from actors.operator.verbs import deploy as deploy_verbs
from actors.operator.verbs import image as image_verbs
from actors.operator.verbs.image import Declared, VolumesArguments
from argosy_core.rules.images import names
from argosy_core.rules.images.port import LocalImage
from argosy_core.rules.unitfile.container import companions
from argosy_core.rules.unitfile.dialect import marked
from argosy_core.rules.unitfile.volumes import movable_mounts
from kernel.actor import AskTimeout
from kernel.errors import StillPulling, code_of

from ...call import Call
from ...state.registry_answers import ENGINES_MAX
from .image_hosts import STEP_S

#: Seconds for which one request waits for a pull, which continues afterwards.
PULL_S = 10.0


async def declared(call: Call, args: VolumesArguments) -> Declared:
    """The volumes of an image, which is pulled if no machine has it."""
    engines = _engines(call, args.units)
    found = await _ask(call, engines, args)
    reason = "no machine has it"
    records = call.fleet.machines()
    voters = [machine for machine in engines if records[machine].role != "agent"]
    if found is None and args.may_pull and engines:
        machine = (voters or engines)[0]  # an agent gets only the logins that its units need
        fetch = deploy_verbs.FETCH_HERE(
            unit="image.service", content=_unit(args), has_login=bool(voters), within=PULL_S / 2
        )
        [answer] = await call.on_all([(machine, fetch)], PULL_S)
        is_advancing = isinstance(answer, BaseException) and code_of(answer) == StillPulling.code
        if is_advancing or isinstance(answer, AskTimeout):
            return Declared(pulled_by=call.fleet.machine_name(machine), is_advancing=is_advancing)
        found = await _ask(call, [machine], args)
        reason = str(answer) or reason
    return found or Declared(reason=reason, deployed=_deployed(call, args))


def _unit(args: VolumesArguments) -> str:
    """A file with nothing but the image."""
    platform = zip(("OS", "Arch", "Variant"), filter(None, args.platform.split("/")), strict=False)
    image = f"[Image]\nImage={args.image}\nPolicy=missing\n" + "".join(f"{key}={value}\n" for key, value in platform)
    return marked("[Container]\nImage=it.image\nRetry=0\n" + companions.embedded("it.image", image))


def _engines(call: Call, units: list[str]) -> list[str]:
    """Live machines with engines: some of those that run the units and will need the image anyway, then voters."""
    fleet = call.fleet
    machines = call.fleet.machines()
    placed = (machine for unit in units for machine in fleet.machines_of(unit.replace("@.", "@1.")))
    homes = set(islice(placed, ENGINES_MAX // 2))
    alive = (machine for machine, record in machines.items() if record.engine_version and fleet.is_alive(machine))
    return sorted(alive, key=lambda one: (one not in homes, machines[one].role == "agent", one))[:ENGINES_MAX]


async def _ask(call: Call, engines: list[str], args: VolumesArguments) -> Declared | None:
    """The volumes of the image in any of these engines, where a tag may differ; None if none has it."""
    image = names.local_name(args.image)
    found = {}
    answers = await call.on_all([(one, image_verbs.FIND_HERE(image)) for one in engines], STEP_S)
    for machine, answer in zip(engines, answers, strict=True):
        with suppress(msgspec.ValidationError):
            found[machine] = msgspec.convert(answer, LocalImage)
    if not found:
        return None
    machine, first = next(iter(found.items()))
    if args.user is not None:  # That may take a container, so only one engine is asked.
        [answer] = await call.on_all([(machine, image_verbs.FIND_HERE(image, user=args.user))], STEP_S)
        with suppress(msgspec.ValidationError):
            first = msgspec.convert(answer, LocalImage)
    return Declared(
        sorted({path for one in found.values() for path in one.volumes}),
        data_format=first.data_format,
        c_library=first.c_library,
        has_health_check=first.has_health_check,
        account=first.account,
    )


def _deployed(call: Call, args: VolumesArguments) -> dict[str, list[str]]:
    known = call.fleet.stored_units()
    specs = {unit: known.spec(unit) for unit in args.units if unit in known}
    return {
        unit: sorted(movable_mounts(spec))
        for unit, spec in specs.items()
        if spec is not None and spec.application == args.application
    }
