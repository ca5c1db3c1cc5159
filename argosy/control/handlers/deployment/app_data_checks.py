"""Compares the databases of a release with those of the live one, before it is deployed."""

from __future__ import annotations

from collections.abc import Iterator

from actors.operator.verbs.apps.app import DataCheck, DeployArguments
from actors.operator.verbs.image import Declared, VolumesArguments
from actors.pace import Pace
from argosy_core.rules.apps import replicas
from argosy_core.rules.apps.data import data_checks, storage
from argosy_core.rules.apps.data.data_checks import Database
from argosy_core.rules.apps.records import APPS, AppRecord, Contents
from argosy_core.rules.images import names
from argosy_core.rules.unitfile.spec import UnitSpec

from ...call import Call
from ...state.app_records import catch_up, contents
from ...state.app_services import name_of_service
from ..image.image_volumes import declared
from .app_contents import read_deployed


async def check_data(call: Call, args: DeployArguments) -> DataCheck:
    """Return the reasons not to give the existing data to the new images. This pulls the new image of a database."""
    await catch_up(call, args.name)
    app = call.fleet.find(AppRecord, APPS, args.name)
    if app is None:
        return DataCheck()
    live = await _with_data(call, contents(call.fleet, args.name, app.current))
    if not live:
        return DataCheck()
    _, release = await read_deployed(call, args, is_plan=True)
    refusals = list[str]()
    warnings = list[str]()
    for before, after in _successions(live, await _services(call, release)):
        service = name_of_service(call.fleet, before)
        old = await _examine(call, before, before, may_pull=False)
        database = Database(before, old.paths, old.data_format, old.c_library)
        if not database.is_recognized:
            continue
        new = await _examine(call, after, before, may_pull=not old.reason)
        if new.pulled_by:
            return DataCheck(pulled_by=new.pulled_by)
        reason = old.reason or new.reason
        if reason:
            warnings.append(names.shortened(f"{service}: its new image was not compared with the live one: {reason}"))
            continue
        texts = (text for number in app.kept for text in contents(call.fleet, args.name, number).texts())
        was_live = any(_image(after) in text for text in texts)
        successor = Database(after, new.paths, new.data_format, new.c_library)
        finding = data_checks.compare(database, successor, was_live)
        if finding:
            messages = refusals if finding.is_certain else warnings
            messages.append(f"{service}: {finding.text}")
    return DataCheck(refusals, warnings)


async def _services(call: Call, release: Contents) -> dict[str, UnitSpec]:
    """Return a release's containers, except for jobs, by the names of their files."""
    pace = Pace(call.actor)
    specs = {}
    for name, part in release.parts.items():
        if part.has_image and not part.is_job:
            specs[name] = replicas.instance_spec(name, part.content)
            await pace.spend(len(part.content))
    return specs


async def _with_data(call: Call, release: Contents) -> dict[str, UnitSpec]:
    """Return those of :func:`_services` that write to a volume or a host path."""
    return {name: spec for name, spec in (await _services(call, release)).items() if _written(spec)}


def _successions(live: dict[str, UnitSpec], new: dict[str, UnitSpec]) -> Iterator[tuple[UnitSpec, UnitSpec]]:
    """Yield the live and the new version of each service that gets another image or data path.

    A renamed service is recognized by the repository of its image and by its volume.
    """
    renamed = {
        (names.split(_image(spec))[0], source): spec
        for name, spec in new.items()
        if name not in live
        for source in _written(spec)
    }
    for name, before in live.items():
        heirs = (renamed.get((names.split(_image(before))[0], source)) for source in _written(before))
        after = new.get(name) or next(filter(None, heirs), None)
        if after is not None and (_image(after), _data_path(after)) != (_image(before), _data_path(before)):
            yield before, after


def _data_path(spec: UnitSpec) -> str:
    return Database(spec).data_path


def _written(spec: UnitSpec) -> list[str]:
    return [use.source for use in storage.mounts(spec) if use.writes]


def _image(spec: UnitSpec) -> str:
    return spec.container.image if spec.container is not None else ""


async def _examine(call: Call, spec: UnitSpec, running: UnitSpec, may_pull: bool) -> Declared:
    """Ask about the image of ``spec``, first on the machine of the unit that is ``running`` now."""
    platform = spec.container.platform if spec.container is not None else ""
    question = VolumesArguments(image=_image(spec), units=[running.name.full], may_pull=may_pull, platform=platform)
    return await declared(call, question)
