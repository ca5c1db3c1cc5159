"""Finds the digests of the images that an application names by tag."""

from __future__ import annotations

from contextlib import suppress

import msgspec
from msgspec.structs import replace

from actors.operator.verbs import image as image_verbs
from actors.operator.verbs.image import Pull, Resolution, ResolveArguments, Resolved, Wanted
from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.images import names, platforms
from argosy_core.rules.images.port import LocalImage
from argosy_core.rules.unitfile import secrets
from kernel.errors import Failed

from ...access import Forbidden
from ...call import Call
from ...changes.image_pins import find_pushed, stored_images
from ...state.registry_answers import ENGINES_MAX
from .image_hosts import STEP_S
from .image_platforms import runnable_images

#: The number of images that are looked up at once.
AT_ONCE = 6
_NO_DIGEST = "the machines' engines know no single digest for it"
_NO_ANSWER = "its registry did not give one"

#: An image, and whether its registry may or must be asked.
_Question = tuple[str, Pull]


async def resolve(call: Call, args: ResolveArguments) -> Resolution:
    """Each image with its digest, as far as that can be found.

    A unit keeps its digest if its tag has moved to an index with the same images for the cluster's platforms.
    """
    found = await resolve_tags(call, args)
    same: dict[tuple[str, str, str], bool] = {}
    for at, (wanted, answer) in enumerate(zip(args.wanted, found.images, strict=True)):
        kept = _kept(call, args.application, wanted) if wanted.pull is Pull.ALWAYS else None
        if kept is None or kept.reason or answer.reason or kept.image == answer.image:
            continue
        question = kept.image, answer.image, _platform_of(call, wanted.unit)
        if question not in same:
            same[question] = await _is_same(call, *question)
        if same[question]:
            found.images[at] = kept
    return found


def _platform_of(call: Call, unit: str) -> str:
    known = call.fleet.stored_units()
    spec = known.spec(source) if (source := known.source(unit)) else None
    return spec.container.platform if spec is not None and spec.container is not None else ""


async def _is_same(call: Call, old: str, new: str, platform: str) -> bool:
    with suppress(Failed):  # whoever asks for a pull gets the new digest in doubt
        runnable = await runnable_images(call, (old, new), platform)
        return platforms.brings_nothing(runnable[new], runnable[old])
    return False


async def resolve_tags(call: Call, args: ResolveArguments) -> Resolution:
    """Each image with the digest that its tag stands for."""
    answers: dict[Wanted, Resolved] = {}
    asking: dict[_Question, list[Wanted]] = {}
    for wanted in args.wanted:
        pushed = await _pushed(call, args.application, wanted)
        if (known := pushed or _kept(call, args.application, wanted)) is not None:
            answers[wanted] = known
        if known is None or (wanted.pull is Pull.ALWAYS and pushed is None):
            asking.setdefault((wanted.image, wanted.pull), []).append(wanted)
    questions = list(asking)
    for first in range(0, len(questions), AT_ONCE):
        for question, found in (await _look_up(call, questions[first : first + AT_ONCE])).items():
            for wanted in asking[question]:
                keeps = found.reason and wanted in answers
                answers[wanted] = replace(answers[wanted], reason=found.reason) if keeps else found
    architectures = {machine.architecture for machine in call.fleet.machines().values()}
    deployed = _deployed_platforms(call, args.application)
    return Resolution([answers[wanted] for wanted in args.wanted], sorted(architectures), deployed)


def _deployed_platforms(call: Call, application: str) -> list[str]:
    record = call.fleet.find(AppRecord, APPS, application)
    if record is None:
        return []
    return sorted({available[0] for available in record.platforms.values() if len(available) == 1})


async def _pushed(call: Call, application: str, wanted: Wanted) -> Resolved | None:
    found = await call.read(lambda store: find_pushed(store, wanted.image))
    if found is None:
        return None
    if call.keeps_rights and {"", application}.isdisjoint(found[1].applications):
        raise Forbidden(f"{wanted.unit}: Image={wanted.image} belongs to another application")
    return Resolved(names.pinned(wanted.image, found[0]))


def _kept(call: Call, application: str, wanted: Wanted) -> Resolved | None:
    """The image as the stored unit has it, with a digest or without: deploying the same files changes nothing."""
    if names.is_reserved(wanted.image):  # the unit may be another application's
        return None
    borrowed = names.pinned(names.borrowed(application, wanted.image), "")
    for image in stored_images(call, wanted.unit):
        if image.startswith((f"{wanted.image}@", borrowed)):
            return Resolved(image)
        if image == wanted.image:
            return Resolved(image, "none was found when it was first deployed")
    return None


# -- engines and registries -----------------------------------------------------------------------------


async def _look_up(call: Call, questions: list[_Question]) -> dict[_Question, Resolved]:
    """The digest that the machines' engines have; if none has the image, the one in its registry."""
    machines = call.fleet.machines()
    alive = (machine for machine, record in machines.items() if record.engine_version and call.fleet.is_alive(machine))
    engines = sorted(alive, key=lambda machine: (machines[machine].role == "agent", machine))[:ENGINES_MAX]
    voters = [machine for machine in engines if machines[machine].role != "agent"]
    local = [image for image, pull in questions if pull is not Pull.ALWAYS or not _has_registry(image)]
    having = await _ask_engines(call, engines, local)
    found: dict[_Question, Resolved] = {}
    asking: dict[_Question, str] = {}
    for question in questions:
        image, pull = question
        copies = having.get(image, {}) if pull is not Pull.ALWAYS or not _has_registry(image) else {}
        digests = {copy.digest for copy in copies.values()}
        trusted = [copies[machine] for machine in voters if machine in copies]
        digest = digests.pop() if trusted and len(digests) == 1 else ""
        if digest and any(copy.is_in_registry for copy in trusted):
            found[question] = Resolved(f"{image}@{digest}")
        elif (copies and not digest) or pull is Pull.NEVER or not _has_registry(image):
            found[question] = Resolved(image, _NO_DIGEST if copies else "no machine has it")
        elif not voters:
            found[question] = Resolved(image, "no voter has an engine that could ask its registry")
        else:
            asking[question] = f"{image}@{digest}" if digest else image
    requests = [(voters[0], image_verbs.FIND_HERE(name, in_registry=True)) for name in asking.values()]
    for (question, name), answer in zip(asking.items(), await call.on_all(requests, STEP_S), strict=True):
        if (copy := _image_in(answer)) is not None and copy.digest:
            found[question] = Resolved(f"{question[0]}@{copy.digest}")
        else:
            found[question] = Resolved(question[0], _NO_DIGEST if "@" in name else f"{_NO_ANSWER}: {answer}")
    return found


def _has_registry(image: str) -> bool:
    return secrets.registry_of(image) != "localhost"


async def _ask_engines(call: Call, engines: list[str], images: list[str]) -> dict[str, dict[str, LocalImage]]:
    """For each image, the machines whose engines have it."""
    pairs = [(machine, image) for image in images for machine in engines]
    answers = await call.on_all([(machine, image_verbs.FIND_HERE(image)) for machine, image in pairs], STEP_S)
    having: dict[str, dict[str, LocalImage]] = {}
    for (machine, image), answer in zip(pairs, answers, strict=True):
        if (copy := _image_in(answer)) is not None:
            having.setdefault(image, {})[machine] = copy
    return having


def _image_in(answer: object) -> LocalImage | None:
    """What a machine has found; an agent's answer may be anything."""
    try:
        found = msgspec.convert(answer, LocalImage)
    except msgspec.ValidationError:
        return None
    return found if not found.digest or names.DIGEST.fullmatch(found.digest) else None
