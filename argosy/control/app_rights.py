"""What an operator of an application may deploy: confined containers, and the changes that ``rights.py`` allows.

It also sets the application's secrets and pushes its images, except for those that a unit beyond its rights uses.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Mapping

from actors.operator.arguments import UnitFile
from actors.pace import Pace
from actors.replica.window import scan_items
from actors.stored_units import unit_record
from argosy_core.rules.apps import choices, confinement, one_off, replicas
from argosy_core.rules.apps.clones import isolation, preview_routes
from argosy_core.rules.apps.clones.branch_routes import is_granted
from argosy_core.rules.apps.clones.records import CLONES, PREVIEWS, CloneRecord, PreviewSettings
from argosy_core.rules.apps.confinement import Storage
from argosy_core.rules.apps.records import APPS, AppRecord, Contents, owner_of
from argosy_core.rules.images import names as image_names
from argosy_core.rules.records import UNITS, key_of, name_in
from argosy_core.rules.unitfile import names, parser
from argosy_core.rules.unitfile.dialect import marked
from argosy_core.rules.unitfile.ingress import routes
from argosy_core.rules.unitfile.spec import DEFAULT_PRIORITY, UnitSpec

from . import rights
from .access import Forbidden
from .call import Call
from .clone_guard import granted_routes
from .route_rights import check_protections
from .state.app_records import contents, returning_files


async def check_release(call: Call, application: str, new: Contents, changed: list[str]) -> None:
    """Raise what ``write_rights.py`` would for a release, so that its plan is refused, too."""
    await check_protections(call, {unit: part.content for unit, part in new.parts.items()}, [application])
    await check_parts(call, application, new, changed)


async def check_parts(call: Call, application: str, new: Contents, changed: list[str]) -> None:
    """Raise :class:`Forbidden` unless an operator may give these units their files, and start their instances."""
    fleet = call.fleet
    pace = Pace(call.actor)
    own = {unit for name, part in new.parts.items() for unit in (name, *_units(name, part.replicas))}
    written: dict[str, set[Storage]] = {}
    highest = await _priority_of_new_units(call, application, changed)
    granted = [*_granted_lines(call, application, new), *_harmless_choices(new)]
    for name in changed:
        part, known = new.parts[name], fleet.stored_units()
        stored = known[name].record.content if name in known else ""
        if not name.startswith(f"{application}-") or (stored and not rights.belongs_to(application, name, known)):
            raise Forbidden(f"{name} does not belong to {application}")
        if not stored and (other := _longer_owner(call, application, name)):
            raise Forbidden(
                f"{name} has a name that belongs to the application {other}: an administrator must deploy it"
            )
        template = names.parse(name).template
        if not stored and template in known and not rights.belongs_to(application, template, known):
            raise Forbidden(f"{name} is an instance of {template}, which does not belong to {application}")
        is_changed = stored != part.content
        problem = is_changed and confinement.problem(application, name, part.content, stored, own, granted=granted)
        if problem:
            if not stored:
                raise Forbidden(f"{name}: {problem}")
            try:
                rights.check_file(UnitFile(name, part.content), known)
            except Forbidden as refusal:
                raise Forbidden(f"{name}: {problem} ({str(refusal).removeprefix(name).lstrip(': ')})") from None
        if not stored and (problem := confinement.priority_excess(name, part.content, "", highest)):
            raise Forbidden(f"{name}: {problem}")
        if is_changed:
            written[name] = _newly_written(name, part.content, stored)
        rights.check_scale(name, part.replicas or 0, known)
        await pace.spend(8 * len(part.content))
        for unit in (unit for unit in _units(name, part.replicas) if unit != name and unit not in known):
            _check_chosen_names(call, application, unit, part.content)
            written[unit] = _chosen_storage(unit, part.content)
            await pace.spend(len(part.content))
    await _check_storage(call, application, written)


def _harmless_choices(new: Contents) -> list[tuple[str, str]]:
    """Return the lines of ``--keep-live``. Whoever may ship files may also decide not to."""
    kept = (choice for choice in choices.read(new.texts()) if choice.kind == choices.Kind.LIVE_FILES)
    return [(choices.KEY, choice.line.partition("=")[2]) for choice in kept]


def _granted_lines(call: Call, application: str, new: Contents) -> list[tuple[str, str]]:
    """Return the routes that a preview may have, and the choices that a clone has inherited.

    Both may move to another unit. A preview may also choose routes, since it gets only their paths and ports.
    """
    clone = call.fleet.find(CloneRecord, CLONES, application)
    record = call.fleet.find(AppRecord, APPS, application)
    if clone is None or record is None:
        return []
    inherited = choices.read(contents(call.fleet, application, record.current).texts())
    recorded = list(map(routes.parse, granted_routes(clone)))
    if recorded:
        inherited += (choice for choice in choices.read(new.texts()) if choice.kind == choices.Kind.ROUTE)
    specs = (spec for unit, part in new.parts.items() if recorded for spec in isolation.runnable(unit, part.content))
    wanted = [route for spec in specs for route in spec.routes if is_granted(route, recorded)]
    return [
        *(("Route", preview_routes.value_of(preview_routes.text_of(route))) for route in wanted),
        *((choices.KEY, choice.line.partition("=")[2]) for choice in inherited),
    ]


async def _priority_of_new_units(call: Call, application: str, changed: list[str]) -> int:
    """Return the highest priority for an operator's new service, so that renaming a service does not raise it."""
    record = call.fleet.find(AppRecord, APPS, application)
    if record is None or all(map(call.fleet.unit, changed)):
        return DEFAULT_PRIORITY
    pace = Pace(call.actor)
    priorities = []
    for name, part in contents(call.fleet, application, record.current).parts.items():
        if name.endswith(".service"):
            priorities.append(parser.load_shared(name.replace("@.", "@1."), part.content).priority)
            await pace.spend(len(part.content))
    return min(DEFAULT_PRIORITY, max(priorities, default=DEFAULT_PRIORITY))


async def check_text(call: Call, unit: str, text: str, stored: str, was_stored: bool) -> None:
    """Raise :class:`Forbidden` unless an operator may replace a file outside a release.

    ``was_stored``: the unit has had this text before, so root may run its commands.
    """
    known = call.fleet.stored_units()
    rights.check_change(unit, stored, text)
    if not was_stored:
        rights.check_file(UnitFile(unit, text), known)
    await _check_storage(call, _application_of(call, unit), {unit: _newly_written(unit, text, stored)})


async def check_copy(call: Call, application: str, unit: str, text: str) -> None:
    """Raise :class:`Forbidden` unless a new unit gets no more than the service that it was made from.

    Outside a release, an operator creates only one-off containers and the extra templates of ``app scale``.
    """
    record = call.fleet.find(AppRecord, APPS, application)
    parts = contents(call.fleet, application, record.current if record is not None else 0).parts
    part = next((one for one in parts if unit in (*replicas.extra_templates([one]), *one_off.unit_names(one))), "")
    if not part:
        raise Forbidden(f"{unit} is new: an administrator must submit its first file")
    if names.parse(unit).is_template:
        check_confined(call, part, "add replicas to")
    stored = call.fleet.unit(part)
    texts = {parts[part].content, stored.content if stored is not None else parts[part].content}
    originals = [replicas.instance_spec(part, one) for one in texts]
    for spec in (*originals, parser.load_shared(confinement.sample_of(unit), text)):
        if problem := rights.root_problem(spec):
            raise Forbidden(f"{unit} {problem}")
    if problem := confinement.problem_of_copy(application, unit, text, originals):
        raise Forbidden(f"{unit}: {problem}")
    had = {one for spec in originals for one in confinement.written_storage(spec)}
    await _check_storage(call, application, {unit: confinement.written_by_file(unit, text)}, had)


async def check_instance(call: Call, unit: str, text: str) -> None:
    """Raise :class:`Forbidden` if an operator would gain anything by the name of a template's new instance."""
    if "%" in text or "@" in text or "$" in text:
        rights.check_new_instance(unit, call.fleet.stored_units())
        _check_chosen_names(call, application := _application_of(call, unit), unit, text)
        await _check_storage(call, application, {unit: _chosen_storage(unit, text)})


def _chosen_storage(unit: str, text: str) -> set[Storage]:
    """What an instance writes to because of its name, as with ``Volume=data-%i``."""
    if "%" not in text or _is_root(unit, text):  # the operator does not choose what root runs
        return set()
    return confinement.written_by_file(unit, text) - confinement.written_by_file(names.parse(unit).template, text)


def _check_chosen_names(call: Call, application: str, unit: str, text: str) -> None:
    """As with ``Volume=shop%i.data``.  Outside applications, a dot in a name need not mean one."""
    for path in confinement.chosen_paths(unit, text):
        raise Forbidden(f"{unit}: only administrators can create the volume for the host path {path}")
    for other, what in confinement.chosen_applications(unit, text):
        if other != application and (application or key_of(APPS, other) in call.fleet.items(APPS)):
            raise Forbidden(
                f"{unit}: {what} does not belong to {application or 'it'}: an administrator must start it first"
            )


def _application_of(call: Call, unit: str) -> str:
    records = (call.fleet.unit(name) for name in (names.parse(unit).template, unit) if name)
    return next((owner_of(record) for record in records if record is not None), "")


def check_confined(call: Call, unit: str, action: str) -> None:
    """Raise :class:`Forbidden` unless the caller could write the unit's whole file, and so run it as any user."""
    if not call.keeps_rights:
        return
    known = call.fleet.stored_units()
    application = next((one for one in call.applications if rights.belongs_to(one, unit, known)), "")
    if not application or unit not in known:
        raise Forbidden(f"only administrators and the operators of its application can {action} {unit}")
    text = _without_own_keys(known[unit].record.content)
    if problem := confinement.problem(application, unit, text, text, ()):
        raise Forbidden(f"only administrators can {action} {unit}, which is not confined: {problem}")


async def check_one_off(call: Call, application: str, unit: str, text: str, basic: str) -> None:
    """Raise :class:`Forbidden` unless an operator could deploy the keys that the options of ``app run`` stand for.

    ``basic``: the file with only the command and the variables.
    """
    if problem := rights.root_problem(parser.load_shared(unit, text)):
        raise Forbidden(f"{unit} {problem}")
    if text != basic:
        if problem := confinement.problem(application, unit, _without_own_keys(text), basic, ()):
            raise Forbidden(f"{unit}: {problem}")
        await _check_storage(call, application, {unit: _newly_written(unit, text, basic)})


def _without_own_keys(text: str) -> str:
    """Without the keys of a one-off container that no operator writes."""
    return marked(re.sub(r"(?m)^OneOff=\w+\n(RemoveAfter=\w+\n)?", "", text)) if "\nOneOff=" in text else text


def _newly_written(unit: str, text: str, stored: str) -> set[Storage]:
    """What a unit could change with this file, and not with the stored one."""
    if _is_root(unit, text):  # an administrator has written it
        return set()
    edits = confinement.synced_volumes(unit, text) - confinement.synced_volumes(unit, stored)
    edited = {Storage(confinement.VOLUME, volume) for volume, _ in edits}
    had = set() if _is_root(unit, stored) else confinement.written_by_file(unit, stored)  # root may return to it
    return (confinement.written_by_file(unit, text) | edited) - had


def _is_root(unit: str, text: str) -> bool:
    try:
        return unit.endswith(".service") and bool(
            rights.root_problem(parser.load_shared(confinement.sample_of(unit), text))
        )
    except ValueError:
        return False


async def _check_storage(
    call: Call, application: str, written: Mapping[str, set[Storage]], allowed: Collection[Storage] = ()
) -> None:
    """Raise :class:`Forbidden` if a unit would change what a container with root's rights has mounted."""
    if not application or not any(written.values()):
        return
    for user, spec in await _specs(call, lambda text: application in text):
        is_root = spec.container is not None and rights.root_problem(spec)
        for storage in sorted(confinement.used_storage(spec).difference(allowed)) if is_root else ():
            for unit in (unit for unit, own in written.items() if any(one.includes(storage) for one in own)):
                raise Forbidden(
                    f"{unit}: only administrators can let it change the {storage.kind} {storage.name}: {user} uses it, "
                    "and has root's rights on its machine"
                )


async def check_secret(call: Call, application: str, name: str) -> None:
    """Raise :class:`Forbidden` unless an operator may give one of its application's secrets another value."""
    item = await call.read(lambda store: store.live.get(key_of(PREVIEWS, application)))
    if item is not None:
        template = preview_routes.template_of(application, PreviewSettings.load(item.value).route)
        if name == template.route.options.password_secret:
            raise Forbidden(
                f"only administrators can change the secret {name}: it protects the previews of {application}"
            )
    for unit, spec in await _specs(call, lambda text: "ecret" in text and any(one in text for one in (name, "%", "$"))):
        if name in parser.used_secrets(spec):
            known = call.fleet.stored_units()
            is_own = rights.belongs_to(application, unit, known) if unit in known else spec.application == application
            if not is_own or rights.root_problem(spec):
                why = "has root's rights on its machine" if is_own else f"does not belong to {application}"
                raise Forbidden(f"only administrators can change the secret {name}: {unit} uses it, and {why}")


async def check_tag(call: Call, tag: str) -> None:
    """Raise :class:`Forbidden` unless an operator may move a tag: an administrator's next deployment follows it."""
    pinned = image_names.pinned(tag, "")
    for unit, spec in await _specs(call, lambda text: pinned in text):
        if rights.root_problem(spec):
            raise Forbidden(f"only administrators can push {tag}: {unit} runs it, and has root's rights on its machine")


async def _specs(call: Call, may_matter: Callable[[str], bool]) -> list[tuple[str, UnitSpec]]:
    """The services and templates whose texts pass a test: stored ones, and those that a failed release brings back."""
    await call.fleet.wait_until_ready()
    pace = Pace(call.actor)
    found = []
    for key, item in scan_items(call.fleet.items(UNITS)):
        await pace.count()
        known = call.fleet.stored_units()
        unit = name_in(UNITS, key)
        if may_matter(unit_record(item.value).content) and unit in known and (spec := known.spec(unit)) is not None:
            found.append((unit, spec))
            await pace.spend(len(item.value))
    for unit, text in returning_files(call.fleet, call.applications):
        stored = call.fleet.unit(unit)
        if (stored is None or stored.content != text) and unit.endswith(".service") and may_matter(text):
            found.append((unit, parser.load_shared(unit, text)))
            await pace.spend(len(text))
    return found


def _units(name: str, replicas: int | None) -> list[str]:
    if not names.parse(name).is_template:
        return [name]
    return [name.replace("@", f"@{number}") for number in range(1, (replicas or 0) + 1)]


def _longer_owner(call: Call, application: str, unit: str) -> str:
    """Another application whose units' names begin as this one does: ``shop-admin`` for ``shop-admin-db``."""
    prefixes = (unit[:at] for at, char in enumerate(unit) if char == "-" and at > len(application))
    return next((name for name in prefixes if key_of(APPS, name) in call.fleet.items(APPS)), "")
