"""What the commands about images ask of single machines."""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from actors.images.layers import LayerStore, in_thread
from actors.images.messages import CLEANER, COPIER, Clean, Cleaned, Gather, NoteSpares
from actors.operator.verbs.image import ClaimArguments, CleanArguments, FindArguments, Stock, StockArguments
from actors.unit.messages import ReadSecrets
from argosy_core.rules.images import logins
from argosy_core.rules.images.port import Images, LocalImage, Survey
from argosy_core.rules.unitfile import secrets
from kernel.errors import Failed
from kernel.mailbox import Promise

from ...call import Call

#: Seconds that a machine has for a step of a push, and to remove images.
STEP_S = 15.0
CLEAN_S = 120.0


def _images(call: Call) -> Images:
    images = call.host.ports.images
    if images is None:
        raise Failed(f"{call.fleet.machine_name(call.host.machine)} runs only the store: it keeps no images")
    return images


async def _work[T](call: Call, work: Callable[[Images], T]) -> T:
    images = _images(call)
    return await in_thread(call.actor, images, lambda: work(images))


def layer_store(call: Call, ticket: str) -> LayerStore:
    """This machine's blobs."""
    return LayerStore(call.actor, _images(call), ticket)


async def survey(call: Call, args: ClaimArguments) -> Survey:
    """What this machine has of an image."""
    return await _work(call, lambda images: images.layers.survey(args.blobs))


async def claim(call: Call, args: ClaimArguments) -> list[str]:
    """Reserve room for an image; returns the blobs that are missing here."""
    return await _work(call, lambda images: images.layers.claim(args.ticket, args.blobs))


async def gather(call: Call, args: ClaimArguments) -> bool:
    """Fetch the missing blobs from other machines; returns whether all are here."""
    _images(call)
    return bool(await call.ask(call.actor.system.find(COPIER), Gather(args.ticket, args.blobs), STEP_S))


async def release(call: Call, args: ClaimArguments) -> None:
    """End the claim of a push."""
    await _work(call, lambda images: images.layers.release(args.ticket))


async def clean(call: Call, args: CleanArguments) -> Cleaned:
    """Remove unused images from this machine."""
    _images(call)
    cleaned: Cleaned = await call.ask(call.actor.system.find(CLEANER), Clean(args.everything, args.needed), CLEAN_S)
    return cleaned


async def find(call: Call, args: FindArguments) -> LocalImage | None:
    """An image in this machine's engine, or in its registry."""
    if not args.in_registry:
        found = await _work(call, lambda images: images.engine.find(args.image))
        if found is None or (user := args.user) is None:
            return found
        return replace(found, account=await _work(call, lambda images: images.engine.account(args.image, user)))
    login = await _login(call, args.image)
    return await _work(call, lambda images: images.engine.find_in_registry(args.image, login))


async def stock(call: Call, args: StockArguments) -> Stock:
    """Which of some images this machine has, and whether it has room for another."""
    ports = call.host.ports
    if ports.containers is None:
        return Stock()
    cleaner = call.actor.system.find(CLEANER)
    if cleaner is not None and args.spares is not None:
        cleaner.tell(NoteSpares(args.images, args.spares))
    answer = Promise()
    ports.containers.find_images(args.images, call.actor.in_turn(answer.reply))
    sizes: dict[str, int] | None = await answer
    if sizes is None:
        raise Failed(f"the container engine of {call.fleet.machine_name(call.host.machine)} does not answer")
    needed = args.needed
    if needed is None or ports.images is None:
        return Stock(sizes)
    return Stock(sizes, await _work(call, lambda images: images.engine.is_short_of_space(needed)))


async def platforms(call: Call, args: FindArguments) -> dict[str, str]:
    """The platform of each digest in the index of an image, from its registry."""
    login = await _login(call, args.image)
    return await _work(call, lambda images: images.engine.platforms(args.image, login))


async def _login(call: Call, image: str) -> logins.Login | None:
    name = secrets.login_of(secrets.registry_of(image))
    kept = await call.ask(call.actor.system.find("machine"), ReadSecrets((name,)))
    return logins.for_image(image, kept.get(name))
