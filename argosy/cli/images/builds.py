"""Builds the images of ``.build`` files at the same time.

Each thread runs ``docker`` for one build, and changes only that one.

The classic builder does not merge equal steps that run at the same time. It would keep two results and reuse the later
one, so the next deployment would restart an unchanged service. There, a build begins only when an earlier one has
finished the steps that they may share.
"""

from __future__ import annotations

import os
import random
import sys
import tempfile
import threading
from collections.abc import Iterable, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import cached_property
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

from actors.images.pins import Named, named_images
from actors.operator.arguments import UnitFile
from argosy_core.rules.apps.project import image_prefix
from argosy_core.rules.images import names
from argosy_core.rules.unitfile.container import build_file, companions
from argosy_core.rules.unitfile.container.words import Findings
from argosy_core.rules.unitfile.secrets import registry_of

from ..session import warn
from . import docker, programs

#: How often an image is built while other commands replace its base image.
BUILD_TRIES = 5
#: The longest pause before the second try, in seconds.  It doubles with each further one.
_PAUSE_S = 2.0
#: How many more builds than cores run at once.  Much of a build is waiting for downloads and for the engine.
_WAITING_BUILDS = 8
_LIMIT_VARIABLE = "COMPOSE_PARALLEL_LIMIT"
_UNBUILT = docker.Present("")
#: A number above those of all steps of a build.
_END = sys.maxsize


@dataclass(eq=False)
class Build:
    """A ``.build`` file, and what has become of it."""

    unit: str  # the first that runs the image
    folder: Path
    name: str
    wanted: build_file.BuildFile
    tag: str  # in the cluster
    local_tags: list[str]
    #: The project's builds whose images it reads, by tag, and the other images that it reads.
    bases: dict[str, Build] = field(default_factory=dict)
    foreign_images: set[str] = field(default_factory=set)
    #: The image in the engine, and a context from which a separate builder can read it.
    image: docker.Present = _UNBUILT
    layout: str = ""
    warnings: list[str] = field(default_factory=list)
    held: ExitStack = field(default_factory=ExitStack)


def read_builds(
    files: Iterable[UnitFile], application: str, secrets: Mapping[str, bytes], variables: Mapping[str, str]
) -> list[Build]:
    """Return each build that the files use once, and after those whose images it needs; raises ``ImageError``."""
    builds: dict[Path, Build] = {}
    makers: dict[str, Build] = {}
    for file in files:
        folder = Path(file.path).parent.absolute()
        for named in named_images(file).values():
            if not named.written.endswith(".build"):
                continue
            if (path := folder / named.written) not in builds:
                builds[path] = _read(folder, named, application, secrets, variables)
            tags = (setting.value for setting in named.settings if setting.key == "ImageTag")
            makers |= dict.fromkeys(map(names.canonical, tags), builds[path])
    for build in builds.values():
        needed = docker.needed_images(build.name, build.wanted, build.folder)
        others = needed - set(map(names.canonical, build.wanted.tags))
        build.bases = {tag: makers[tag] for tag in sorted(others) if tag in makers}
        build.foreign_images = {image for image in needed if image not in makers}
    try:
        return list(TopologicalSorter({build: build.bases.values() for build in builds.values()}).static_order())
    except CycleError as error:
        first = error.args[1][0]
        problem = "its base image is built from this image, which is a circular dependency"
        raise docker.ImageError(f"{first.folder / first.name}: {problem}") from None


def _read(
    folder: Path, named: Named, application: str, secrets: Mapping[str, bytes], variables: Mapping[str, str]
) -> Build:
    name = named.written
    settings = [setting for setting in named.settings if companions.file_of(setting.section) == name]
    try:
        wanted = build_file.with_secrets(build_file.read(name, settings, Findings()), secrets)
    except ValueError as error:
        raise docker.ImageError(f"{folder / name}: {error}") from None
    tags = wanted.tags
    if application:
        default = build_file.default_tag(name)
        own = image_prefix(application) + default.removeprefix("localhost/")
        tags = [own, *(tag for tag in wanted.tags if tag != default)]
    return Build(named.unit, folder, name, replace(wanted, variables=variables), tags[0], tags)


def _platform_of(build: Build) -> str:
    platforms = [option.partition("=")[2] for option in build.wanted.options if option.startswith("--platform=")]
    return platforms[-1] if platforms else ""


class Builder:
    """Runs builds in the order of :func:`read_builds`.  ``refresh`` asks for the newest base images."""

    def __init__(self, builds: list[Build], refresh: bool) -> None:
        self._builds = builds
        self._refreshed = {
            one for one in builds if refresh and one.wanted.may_pull and "--pull" not in one.wanted.options
        }
        self._bases = {base for build in builds for base in build.bases.values()}
        # Asking costs as much as a cached build.  A single build needs it only if the user has chosen a builder.
        needs_options = len(builds) > 1 or bool(os.environ.get("BUILDX_BUILDER"))
        self._loads = needs_options and "--load" in self._options
        self._is_classic = needs_options and not self._loads
        self._is_separate = bool(self._bases or self._refreshed) and docker.has_separate_builder()
        self._stop = threading.Event()
        self._failures: list[Exception] = []
        self._own_tags: list[str] = []
        #: The last step that each build is known to have finished.
        self._finished = dict.fromkeys(builds, 0)
        self._progress = threading.Condition()

    @cached_property
    def _options(self) -> set[str]:
        return docker.build_options()

    @contextmanager
    def running(self, held: ExitStack) -> Iterator[set[Future[Build]]]:
        """Build all images while the block lasts.  The engine keeps them until ``held`` is closed.

        The first failure ends all builds, and is what each of their futures raises.
        """
        held.callback(docker.remove_tags, self._own_tags)
        threads = ThreadPoolExecutor(self._limit(), initializer=programs.STOP.set, initargs=(self._stop,))
        self._pull_bases()
        futures = set[Future[Build]]()
        try:
            # Threads take the builds in this order, so each waits only for builds that have begun.
            for build, earlier in self._predecessors().items():
                held.enter_context(build.held)
                futures.add(threads.submit(self._run_after, earlier, build))
            yield futures
        finally:
            self._stop.set()
            threads.shutdown(cancel_futures=True)
            for build in self._builds:
                for warning in build.warnings:
                    warn(warning)

    def export_caches(self, caches: Mapping[str, list[str]]) -> None:
        """Export one cache after the other, when no build reads one, because builds may share a folder."""
        for build in (one for one in self._builds if one.name in caches):
            try:
                if "--cache-to" not in self._options:
                    raise docker.ImageError("the classic builder cannot export a cache; install Docker's buildx plugin")
                docker.export_cache(build.name, build.wanted, build.folder, caches[build.name])
            except docker.ImageError as error:
                warn(f"warning: the cache of {build.name} was not exported to build.cache_to: {error}")

    def _limit(self) -> int:
        given = os.environ.get(_LIMIT_VARIABLE, "")
        try:
            limit = int(given) if given else (os.process_cpu_count() or 1) + _WAITING_BUILDS
        except ValueError:
            remedy = "set it to the number of images to build at once, or to -1 for all"
            raise docker.ImageError(f"{_LIMIT_VARIABLE}={given} is no number; {remedy}") from None
        if self._is_classic and len(set(map(_platform_of, self._builds))) > 1:
            return 1  # It finds base images by their tags, each of which has only one platform at a time.
        return limit if limit > 0 else sys.maxsize

    def _predecessors(self) -> dict[Build, dict[Build, int]]:
        """Return the builds for which each one waits, with the step that they must have finished.

        Those are its bases, and with the classic builder those that may share a step.  That builder would run the step
        twice and reuse only one result, so the next command would change an image.
        """
        earlier = {build: dict.fromkeys(build.bases.values(), _END) for build in self._builds}
        latest: dict[int, tuple[Build, int]] = {}
        for build in self._builds if self._is_classic else ():
            for key, own_step in docker.step_keys(build.name, build.wanted, build.folder).items():
                if key in latest:
                    other, step = latest[key]
                    earlier[build][other] = max(step, earlier[build].get(other, 0))
                latest[key] = build, own_step
        return earlier

    def _note_finished(self, build: Build, step: int) -> None:
        with self._progress:
            self._finished[build] = max(step, self._finished[build])
            self._progress.notify_all()

    def _needs_pull_option(self, build: Build) -> bool:
        """Return whether the builder or the Dockerfile is out of reach, so that only ``--pull`` gets new base images.

        That option also asks for the project's own images, and leaves the engine's tags for the next deployment to go
        back to.
        """
        return build.wanted.is_remote or self._is_separate

    def _pull_bases(self) -> None:
        users: dict[tuple[str, str], str] = {}  # by image and platform
        for build in self._builds:
            if build in self._refreshed and not self._needs_pull_option(build):
                for image in sorted(build.foreign_images):
                    users.setdefault((image, _platform_of(build)), build.name)
        for (image, platform), name in users.items():
            if "@" in image or registry_of(image) == "localhost":
                continue
            try:
                docker.pull(image, platform)
            except docker.ImageError as error:
                outcome = "the build uses this computer's copy, if it has one, which may be outdated"
                warn(f"warning: {name}: the base image {image} cannot be pulled; {outcome}: {error}")

    def _run_after(self, earlier: Mapping[Build, int], build: Build) -> Build:
        try:
            with self._progress:
                self._progress.wait_for(lambda: all(self._finished[one] >= step for one, step in earlier.items()))
            programs.raise_if_stopped()
            self._build(build)
        except Exception as error:
            is_own = isinstance(error, docker.ImageError)
            self._failures.append(docker.ImageError(f"{build.unit}: {error}") if is_own else error)
            self._stop.set()
        finally:
            self._note_finished(build, _END)
        if self._failures:
            raise self._failures[0]
        return build

    def _build(self, build: Build) -> None:
        layouts = {tag: base.layout for tag, base in build.bases.items() if base.layout}
        build.wanted = docker.with_contexts(build.wanted, layouts)
        if build in self._refreshed and self._needs_pull_option(build):
            build.image = self._build_on_newest(build)
        else:
            build.image = self._build_on_bases(build, build.wanted)
        if self._is_separate and build in self._bases:
            layout = Path(build.held.enter_context(tempfile.TemporaryDirectory(prefix="argosy-base-")))
            with suppress(docker.ImageError):  # 'docker build' may use the engine's builder all the same.
                build.layout = docker.export_layout(build.name, build.wanted, build.folder, layout)

    def _build_on_newest(self, build: Build) -> docker.Present:
        with suppress(docker.ImageError):
            return self._build_on_bases(build, replace(build.wanted, options=[*build.wanted.options, "--pull"]))
        image = self._build_on_bases(build, build.wanted)
        outcome = "so the builder's own copies are used, and may be outdated"
        build.warnings.append(f"warning: {build.name}: a base image cannot be pulled, {outcome}")
        return image

    def _build_on_bases(self, build: Build, wanted: build_file.BuildFile) -> docker.Present:
        """Build an image on this command's base images, although its Dockerfile names them by tags that others move."""
        shows_output = len(self._builds) == 1 and sys.stderr.isatty()
        on_step = (lambda step: self._note_finished(build, step - 1)) if self._is_classic else None
        for attempt in range(BUILD_TRIES):
            if attempt:
                build.warnings.append(f"{build.name}: another command replaced its base image, so it was built again")
                self._stop.wait(random.SystemRandom().uniform(0, _PAUSE_S * 2 ** (attempt - 1)))
            for tag, base in build.bases.items():
                docker.add_tag(base.image.id, tag)
            image = docker.build(
                build.name, wanted, build.folder, build.local_tags, self._own_tags, self._loads, shows_output, on_step
            )
            if all(docker.inspect(tag).id == base.image.id for tag, base in build.bases.items()):
                return image
        problem = f"other builds keep replacing {', '.join(build.bases)}"
        raise docker.ImageError(f"{build.folder / build.name}: {problem}; repeat the command when they have ended")
