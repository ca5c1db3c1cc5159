"""Builds and pushes the images of unit files, and fixes images by digest, before the files are sent to a host."""

from __future__ import annotations

from pathlib import Path

import msgspec

from actors.images.pins import Named, named_images, with_pins
from actors.operator.arguments import UnitFile
from actors.operator.verbs import image as image_verbs
from actors.operator.verbs.image import Resolved, Wanted
from fleet.apps.project import image_prefix
from fleet.container import build_file, companions
from fleet.container.words import Findings
from fleet.images import names
from fleet.sizes import format_size

from ..session import FAILED, ClientSession, die, warn
from . import docker
from .push import push_from_engine

#: Seconds that the cluster has to find the digest of one image.
RESOLVE_S = 30.0


def build_images(session: ClientSession, files: list[UnitFile], dry_run: bool = False) -> list[UnitFile]:
    """Build the images of ``.build`` files, push them with their ``ImageTag=``, and fix them; exits on an error."""
    builder = _Builder(session, "", dry_run)
    return [builder.built(file) for file in files]


def fix_images(
    session: ClientSession, files: list[UnitFile], application: str, dry_run: bool, refresh: bool = False
) -> list[UnitFile]:
    """The files of an application with the digests of all images, as far as they can be found; exits on an error.

    Built images get tags of the application.  A stored unit keeps the digest that it has for the tag of a registry,
    unless ``refresh`` or its ``Pull=`` asks for the newest.
    """
    builder = _Builder(session, application, dry_run)
    files = [builder.built(file) for file in files]
    named = [named_images(file) for file in files]
    pins: dict[str, str] = {}
    wanted = []
    for one in (one for of_file in named for one in of_file.values() if one.image and "@" not in one.image):
        if built := builder.by_tag.get(names.canonical(one.image)):
            pins[one.unit] = built
        else:
            is_fresh = one.container.pull != "never" and (refresh or one.container.pull != "missing")
            wanted.append(Wanted(one.unit, one.image, is_fresh))
    pins |= _resolve(session, application, wanted) if wanted else {}
    return [with_pins(file, own, lambda one: pins.get(one.unit, "")) for file, own in zip(files, named, strict=True)]


def _resolve(session: ClientSession, application: str, wanted: list[Wanted]) -> dict[str, str]:
    seconds = max(session.timeout, RESOLVE_S * len({one.image for one in wanted}))
    answers = msgspec.convert(session.call(image_verbs.RESOLVE(application, wanted), seconds), list[Resolved])
    for answer in dict.fromkeys(answer for answer in answers if answer.reason):
        image, _, digest = answer.image.partition("@")
        warn(f"{image} {'keeps its digest' if digest else 'is not fixed by digest'}: {answer.reason}")
    return {one.unit: answer.image for one, answer in zip(wanted, answers, strict=True)}


class _Builder:
    """Builds each ``.build`` file once."""

    def __init__(self, session: ClientSession, application: str, dry_run: bool) -> None:
        self._session = session
        self._application = application
        self._dry_run = dry_run
        self._by_file: dict[Path, str] = {}
        #: the built images by their ImageTag=
        self.by_tag: dict[str, str] = {}

    def built(self, file: UnitFile) -> UnitFile:
        """The file with the images that it has built."""
        if not any(path.endswith(".build") for path in file.paths):
            return file
        folder = Path(file.path).parent.absolute()
        return with_pins(file, named_images(file), lambda named: self._image(folder, named))

    def _image(self, folder: Path, named: Named) -> str:
        if not named.written.endswith(".build"):
            return ""
        if folder / named.written not in self._by_file:
            try:
                self._by_file[folder / named.written] = self._build(folder, named)
            except docker.ImageError as error:
                die(str(error), FAILED)
        return self._by_file[folder / named.written]

    def _build(self, folder: Path, named: Named) -> str:
        name = named.written
        settings = [setting for setting in named.settings if companions.file_of(setting.section) == name]
        wanted = build_file.read(name, settings, Findings())
        tag, local = wanted.tags[0], wanted.tags
        if self._application:
            default = build_file.default_tag(name)
            tag = image_prefix(self._application) + default.removeprefix("localhost/")
            local = [tag, *(one for one in wanted.tags if one != default)]
        source = docker.build(name, wanted, folder, local)
        outcome = push_from_engine(self._session, source, tag, self._dry_run, shows_progress=False)
        if outcome.sent:
            warn(f"{name}: pushed as {outcome.image}; sent {format_size(outcome.sent)} of {format_size(outcome.size)}")
        self.by_tag |= dict.fromkeys(map(names.canonical, local), outcome.pinned)
        return outcome.pinned
