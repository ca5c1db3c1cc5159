"""Finds the images that would keep a unit from starting on another machine."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from actors.operator.verbs import image as image_verbs
from argosy_core.rules.images import names
from argosy_core.rules.scheduling.placement import Placements, platform_refusal
from argosy_core.rules.troubles.failover.obstacles import Obstacle, ObstacleKind, lack_of_second
from argosy_core.rules.troubles.report import some
from argosy_core.rules.troubles.trouble import argosy
from argosy_core.rules.unitfile import secrets
from argosy_core.rules.unitfile.spec import UnitSpec

from ...call import Call
from ...state.registry_answers import ENGINES_MAX, ask_registries, login_revision

#: Seconds for which a verdict waits for the machines' engines, and the most images that it asks them about.
_ENGINE_S = 3.0
_IMAGES_MAX = 20


def of_platforms(specs: Sequence[UnitSpec], state: Placements) -> list[Obstacle]:
    """The units whose image at most one of several machines can run."""
    found = []
    for spec in (spec for spec in specs if spec.container is not None and not spec.is_global):
        why = lack_of_second(platform_refusal(spec, machine, state) for machine in state.machines.values())
        if why:
            unit = spec.name.template or spec.name.full
            reason = f"no second machine can run {unit}: {why}"
            remedy = "Add a machine of that architecture, or use an image for several platforms"
            found.append(Obstacle(ObstacleKind.PLATFORM, unit, reason, remedy))
    return found


async def of_sources(call: Call, specs: Sequence[UnitSpec], state: Placements) -> list[Obstacle]:
    """The images that some machines lack, and that they could not pull: without a registry, or with its login."""
    containers = {spec.container.image: spec.container for spec in specs if spec.container and not spec.is_global}
    images = [image for image in sorted(containers) if image and not names.is_reserved(image)][:_IMAGES_MAX]
    local = {
        image for image in images if containers[image].pull == "never" or secrets.registry_of(image) == "localhost"
    }
    private = {image for image in images if image not in local and await login_revision(call, image)}
    lacking = await _machines_lacking(call, local | private, state)
    found = [_only_local(image, lacking[image]) for image in sorted(local & lacking.keys())]
    for image, answer in sorted((await ask_registries(call, private & lacking.keys())).items()):
        if answer.error:
            registry = secrets.registry_of(image)
            shown = image.partition("@")[0]
            reason = f"{some(lacking[image])} cannot pull {shown} from {registry}: {answer.error}"
            fix = argosy("registry", "login", registry, "--username", "USER")
            found.append(
                Obstacle(
                    ObstacleKind.IMAGE, shown, reason, "If the login has expired, renew it", fix, not answer.is_late
                )
            )
    return found


def _only_local(image: str, machines: Collection[str]) -> Obstacle:
    shown = image.partition("@")[0]
    reason = f"the image {shown} is missing on {some(machines)}, and is not pulled from a registry"
    remedy = "Send it to the cluster, and deploy again"
    return Obstacle(ObstacleKind.IMAGE, shown, reason, remedy, argosy("image", "push", shown))


async def _machines_lacking(call: Call, images: Collection[str], state: Placements) -> Mapping[str, list[str]]:
    """By image, the names of the machines whose engines say that they do not have it."""
    engines = sorted(key for key, machine in state.machines.items() if machine.engine_version and not machine.draining)
    pairs = [(machine, image) for image in sorted(images) for machine in engines[:ENGINES_MAX]]
    answers = await call.on_all([(machine, image_verbs.FIND_HERE(image)) for machine, image in pairs], _ENGINE_S)
    lacking: dict[str, list[str]] = {}
    for (machine, image), answer in zip(pairs, answers, strict=True):
        if answer is None:
            lacking.setdefault(image, []).append(state.machines[machine].name)
    return lacking
