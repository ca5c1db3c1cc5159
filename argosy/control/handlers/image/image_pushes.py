"""The steps of ``image push``.

The host that the client talks to keeps no state.  The image's record is written last, when its machines have all blobs;
until then only their claims protect the blobs, so whatever an interrupted push has sent is removed again.
"""

from __future__ import annotations

import re
from functools import partial

import msgspec
from msgspec.structs import replace

from actors.blobs.kinds import LAYER
from actors.images import stored
from actors.operator.command import Command
from actors.operator.verbs import blob
from actors.operator.verbs import image as image_verbs
from actors.operator.verbs.image import (
    BeginArguments,
    Begun,
    LayersArguments,
    PushArguments,
    Pushed,
    TagArguments,
    WriteArguments,
)
from actors.replica.parts import in_parts
from argosy_core.rules.cluster.limits import IMAGES_LIMIT
from argosy_core.rules.images import copies, manifest, names
from argosy_core.rules.images.port import Survey
from argosy_core.rules.images.records import IMAGES, TAGS, ImageRecord, TagRecord
from argosy_core.rules.records import key_of
from argosy_core.rules.unitfile.container import values
from argosy_core.rules.wording import format_size
from argosy_core.store import commands
from argosy_core.store.keyspace import count_between
from argosy_core.store.store import Item, Store, prefix_end
from kernel.actor import AskTimeout
from kernel.errors import BadRequest, CodedError, Failed, code_of
from transport.errors import LinkLostError

from ...app_rights import check_tag
from ...call import Call
from ...changes.edits import EDIT_TRIES
from .image_hosts import CLEAN_S, STEP_S

_DIGEST = re.compile(names.DIGEST.pattern.encode())


def _tag(name: str) -> str:
    """The canonical form of a tag; raises :class:`BadRequest`."""
    try:
        values.image(name)
    except ValueError as error:
        raise BadRequest(str(error)) from None
    if "@" in name or names.is_reserved(name):
        raise BadRequest(f"{name}: push an image with a tag like web:1, without a digest and outside {names.CLUSTER}")
    if len(name) > names.NAME_CHARS_MAX:
        raise BadRequest(f"image_name_chars_max: a tag has at most {names.NAME_CHARS_MAX} characters")
    return names.canonical(name)


def _blobs(args: BeginArguments) -> dict[str, int]:
    try:
        return manifest.blobs_of(args.manifest)
    except ValueError as error:
        raise BadRequest(f"{args.name}: {error}") from None


async def keepers(call: Call) -> list[str]:
    """The machines that may keep images now."""
    return await call.read(partial(stored.keepers, status=await call.status()))


def _pushed(call: Call, name: str, tag: TagRecord, image: ImageRecord) -> Pushed:
    alive = sorted(call.fleet.machine_name(machine) for machine in image.holders if call.fleet.is_alive(machine))
    return Pushed(name, tag.digest, image.size, alive, tag.source if call.keeps_rights or not tag.by_operator else "")


async def show(call: Call, args: TagArguments) -> Pushed | None:
    """The image that has a tag, if any."""
    name = _tag(args.name)

    def read(store: Store) -> tuple[TagRecord, ImageRecord] | None:
        if (item := store.live.get(key_of(TAGS, name))) is None:
            return None
        tag = TagRecord.load(item.value)
        return tag, ImageRecord.load(store.live[key_of(IMAGES, tag.digest)].value)

    found = await call.read(read)
    if found is None:
        return None
    return replace(_pushed(call, name, *found), lacks_copies=copies.lacks_copies(found[1], await keepers(call)))


# -- before the data ------------------------------------------------------------------------------------


async def layers(call: Call, args: LayersArguments) -> dict[str, int]:
    """The sizes of those layers that pushed images have.  With them, a client need not read these layers."""
    unknown = {digest.encode() for digest in args.digests}

    def find(store: Store, low: bytes, high: bytes) -> list[tuple[str, int]]:
        sizes = []
        for _, item in store.range(low, high):
            for digest in unknown.intersection(_DIGEST.findall(item.value)):
                if (size := ImageRecord.load(item.value).blobs.get(digest.decode())) is not None:
                    sizes.append((digest.decode(), size))
                    unknown.remove(digest)
        return sizes

    return dict(await in_parts(call.actor, call.read, IMAGES, find))


def _check_machines(call: Call, args: BeginArguments) -> list[str]:
    """Refuse an image that the cluster cannot run; returns a warning if only some machines can."""
    machines = call.fleet.machines().values()
    others = sorted({one.architecture for one in machines if not manifest.runs_on(args.platform, one.architecture)})
    if not any(manifest.runs_on(args.platform, one.architecture) for one in machines):
        raise BadRequest(
            f"{args.name} is for {args.platform}, and the machines are {', '.join(others)}; "
            "build it for them, with --platform or with Arch= in its .build file"
        )
    if not others:
        return []
    remedy = f"give its units MachineMetadata=architecture={manifest.architecture_of(args.platform)}"
    return [f"{args.name} is for {args.platform}, and some machines are {', '.join(others)}: {remedy}"]


def _check_count(store: Store, name: str, digest: str) -> None:
    most = IMAGES_LIMIT.most
    for prefix, new in ((IMAGES, digest), (TAGS, name)):
        if key_of(prefix, new) not in store.live and count_between(store.live, prefix, prefix_end(prefix)) >= most:
            raise Failed(f"images_max: a cluster keeps {most} images and tags; run 'argosy image prune'")


async def _on_each(call: Call, machines: list[str], command: Command, seconds: float = STEP_S + 1) -> list[object]:
    """The answers of all machines; raises the first error, with the name of its machine."""
    answers = await call.on_all([(machine, command) for machine in machines], seconds)
    for machine, answer in zip(machines, answers, strict=True):
        if isinstance(answer, BaseException):
            code = code_of(answer) if code_of(answer) in ("no_space", "overloaded") else Failed.code
            cause = "it does not answer; push it again" if isinstance(answer, AskTimeout | LinkLostError) else answer
            raise CodedError(code, f"{call.fleet.machine_name(machine)} cannot keep the image: {cause}")
    return answers


async def _survey(call: Call, able: list[str], blobs: dict[str, int]) -> dict[str, Survey]:
    """The answers of the machines; at least as many as must keep the image."""
    answers = await call.on_all([(machine, image_verbs.SURVEY_HERE(blobs)) for machine in able], STEP_S)
    by_machine = dict(zip(able, answers, strict=True))
    found = {one: msgspec.convert(got, Survey) for one, got in by_machine.items() if not isinstance(got, BaseException)}
    if not found or len(found) < min(copies.COPIES, len(able)):
        causes = "".join(f"; {call.fleet.machine_name(one)}: {by_machine[one]}" for one in able if one not in found)
        raise Failed(f"too few machines can store the image at the moment{causes}")
    return found


def _no_space(call: Call, name: str, blobs: dict[str, int], surveys: dict[str, Survey]) -> CodedError:
    full = [
        f"{call.fleet.machine_name(machine)} has room for {format_size(max(survey.room, 0))} of {format_size(needed)}"
        for machine, survey in surveys.items()
        if (needed := copies.missing_bytes(blobs, survey)) > max(survey.room, 0)
    ]
    remedy = "try 'argosy image prune', after keeping fewer releases with 'argosy app releases APP --keep N'"
    return CodedError("no_space", f"{name} would fill a disk: {', '.join(full)}; {remedy}")


async def begin(call: Call, args: BeginArguments) -> Begun:
    """Choose the machines for an image, reserve room on them, and find the blobs that no machine has."""
    name = _tag(args.name)
    blobs = _blobs(args)
    warnings = _check_machines(call, args)
    if call.keeps_rights:
        await check_tag(call, name)
    await call.read(lambda store: _check_count(store, name, manifest.digest_of(args.manifest)))
    able = await keepers(call)
    voters = (await call.status()).voters
    surveys = await _survey(call, able, blobs)
    count = min(copies.COPIES, len(able))
    if len(copies.choose(blobs, surveys, voters)) < count:
        needs = {machine: copies.missing_bytes(blobs, survey) for machine, survey in surveys.items()}
        if not call.keeps_rights:  # an operator must not displace the images of others by announcing a huge one
            await call.on_all([(one, image_verbs.CLEAN_HERE(needed=need)) for one, need in needs.items()], CLEAN_S)
            surveys = await _survey(call, able, blobs)
    chosen = copies.choose(
        blobs, surveys, voters, await call.read(partial(stored.domains, machines=able), linearizable=False)
    )
    if len(chosen) < count:
        raise _no_space(call, args.name, blobs, surveys)
    ticket = call.host.ports.rng.token()
    await _on_each(call, chosen, image_verbs.CLAIM_HERE(blobs, ticket))
    present = {digest for survey in surveys.values() for digest in survey.present}
    if count < copies.COPIES and sum(one.role != "agent" for one in call.fleet.machines().values()) > 1:
        warnings.append(f"only {call.fleet.machine_name(chosen[0])} keeps {args.name}, until another voter is up")
    missing = [digest for digest in blobs if digest not in present]
    return Begun(ticket, chosen, missing, warnings, surveys[chosen[0]].window)


# -- the data, and the record ---------------------------------------------------------------------------


async def write(call: Call, args: WriteArguments) -> None:
    """Pass a piece on to the machine that has the push's claim."""
    machine = call.fleet.find_machine(args.machine)
    await _on_each(call, [machine], blob.WRITE_HERE(LAYER.name, [args.piece], args.ticket), LAYER.timeout_s)


async def copy(call: Call, args: PushArguments) -> bool:
    """Have the machines of a push fetch what they lack; returns whether all are complete."""
    able = await keepers(call)
    if lost := [call.fleet.machine_name(machine) for machine in args.machines if machine not in able]:
        raise Failed(f"{', '.join(lost)} can no longer keep {args.name}; push it again")
    return all(await _on_each(call, args.machines, image_verbs.GATHER_HERE(_blobs(args), args.ticket)))


async def push(call: Call, args: PushArguments) -> Pushed:
    """Record an image whose machines have all blobs, and give it its tag."""
    name = _tag(args.name)
    blobs = _blobs(args)
    tag = TagRecord(manifest.digest_of(args.manifest), args.source, by_operator=call.keeps_rights)
    _check_machines(call, args)
    if call.keeps_rights:
        await check_tag(call, name)
    if not await copy(call, args):
        raise Failed(f"{args.name} is still being copied")
    key = key_of(IMAGES, tag.digest)

    def read(store: Store) -> Item | None:
        _check_count(store, name, tag.digest)
        item: Item | None = store.live.get(key)
        return item

    for _ in range(EDIT_TRIES):
        item = await call.read(read)
        owners = {names.application_of(name), *(ImageRecord.load(item.value).applications if item else ())}
        holders = tuple(sorted(set(args.machines)))
        now = round(call.wall(), 3)
        image = ImageRecord(name, blobs, args.platform, now, holders, tuple(sorted(owners)))
        steps = [commands.put(key, image.dump()), commands.put(key_of(TAGS, name), tag.dump())]
        if await call.transaction([commands.modified_at(key, item.mod if item else 0)], steps):
            await call.on_all([(machine, image_verbs.RELEASE_HERE({}, args.ticket)) for machine in holders])
            return _pushed(call, name, tag, image)
    raise Failed(f"too many concurrent changes to {args.name}; push it again")
