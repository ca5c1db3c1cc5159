"""Builds and pushes the images of unit files, and fixes images by digest, before the files are sent to a host."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from actors.images.pins import Named, named_images, with_pins
from actors.operator.arguments import UnitFile
from actors.operator.verbs import image as image_verbs
from actors.operator.verbs.image import Pull, Resolution, Resolved, Wanted
from argosy_core.rules.images import manifest, names
from argosy_core.rules.unitfile.secrets import registry_of
from argosy_core.rules.wording import format_size

from ..session import FAILED, ClientSession, die, warn
from . import docker, platforms
lazy from .builds import Build, Builder, read_builds
lazy from .push import Outcome, push_from_engine
lazy from .sending import Sender

#: Seconds that the cluster has to find the digest of one image.
RESOLVE_S = 30.0


def build_images(session: ClientSession, files: list[UnitFile], dry_run: bool = False) -> list[UnitFile]:
    """Build the images of ``.build`` files, push them with their ``ImageTag=``, and fix them; exits on an error."""
    with ExitStack() as held, _exiting():
        built = _build(session, _builds_of(session, files, "", {}, {}), "", dry_run, held)
    return [built.pinned(file) for file in files]


def fix_images(
    session: ClientSession,
    files: list[UnitFile],
    application: str,
    dry_run: bool,
    refresh: bool = False,
    secrets: Mapping[str, bytes] | None = None,
    sources: dict[str, docker.Present] | None = None,
    build_variables: Mapping[str, str] | None = None,
    held: ExitStack | None = None,
    build_caches: Mapping[str, list[str]] | None = None,
) -> list[UnitFile]:
    """The files of an application with the digests of all images, as far as they can be found; exits on an error.

    Built images get tags of the application, and so do those that are in the client's engine and in no registry.  A
    stored unit keeps its digest for the tag of a registry, unless ``refresh`` or its ``Pull=`` asks for the newest.
    ``refresh`` also pulls the base images of builds.
    ``secrets``: the project's, for the arguments of builds.  ``sources`` receives, for each image that comes from the
    client's engine, what that knows of it.  ``build_variables``: those that the secrets of builds come from.  The
    engine keeps the built images until ``held`` is closed.  ``build_caches``: by ``.build`` file, where its cache is
    exported to; a dry run exports none.
    """
    with _exiting():
        builds = _builds_of(session, files, application, secrets or {}, build_variables or {})
    own_tags = {names.canonical(tag) for build in builds for tag in build.local_tags}
    unfixed = [one for file in files for one in named_images(file).values() if _is_tag(one)]
    wanted = []
    must_be_new = set[str]()
    for one in (one for one in unfixed if names.canonical(one.image) not in own_tags):
        wanted.append(Wanted(one.unit, one.image, _pull(one.container.pull, refresh)))
        if wanted[-1].pull is Pull.ALWAYS and (refresh or one.container.pull == "always"):  # "newer" may fail
            must_be_new.add(one.unit)
    # The answer is only used after short builds that change nothing.  Others may have deployed during longer ones.
    if wanted and all(wish.pull is not Pull.ALWAYS for wish in wanted):  # Registries limit their requests.
        session.expect(image_verbs.RESOLVE.query(application, wanted), timeout=_seconds_for(session, wanted))
    with ExitStack() as stack, _exiting():
        built = _build(session, builds, application, dry_run, held or stack, refresh, None if dry_run else build_caches)
    pins = {one.unit: built.by_tag.get(names.canonical(one.image), "") for one in unfixed}
    if wanted:
        pins |= _resolve(session, application, wanted, dry_run, built.sources, must_be_new)
    if sources is not None:
        sources |= built.sources

    def pin_of(one: Named) -> str:
        return pins.get(one.unit, "")

    return [with_pins(file, named_images(file), pin_of) for file in map(built.pinned, files)]


def _is_tag(named: Named) -> bool:
    """Return whether a unit names its image by a tag that is the same everywhere, and not by a digest or a build."""
    return bool(named.image) and "@" not in named.image and not named.written.endswith(".build")


@contextmanager
def _exiting() -> Iterator[None]:
    try:
        yield
    except docker.ImageError as error:
        die(str(error), FAILED)


def _pull(policy: str, refresh: bool) -> Pull:
    return Pull.NEVER if policy == "never" else Pull.ALWAYS if refresh or policy != "missing" else Pull.MISSING


def _resolve(
    session: ClientSession,
    application: str,
    wanted: list[Wanted],
    dry_run: bool,
    sources: dict[str, docker.Present],
    must_be_new: set[str],
) -> dict[str, str]:
    """The image of each unit; exits if one of ``must_be_new`` would keep the digest that its registry gave before."""
    found = _ask_cluster(session, application, wanted)
    answers = dict(zip(wanted, found.images, strict=True))
    borrowed = sorted({one.image for one, got in answers.items() if names.is_borrowed(got.image)})
    session.expect(*(image_verbs.SHOW.query(names.borrowed(application, image)) for image in borrowed))
    present = docker.present(_local_images(answers))
    answers |= _ask_again(session, application, answers, present)
    own = _borrow(session, application, _local_images(answers), present, found.architectures, dry_run, sources)
    _warn_of_own_copies({wish: answer for wish, answer in answers.items() if wish.image in own})
    answers |= {one: Resolved(own[one.image]) for one in wanted if one.image in own}
    for one, answer in answers.items():
        if one.unit in must_be_new and answer.reason and "@" in answer.image and not names.is_reserved(answer.image):
            remedy = "check the registry and 'argosy registry login', or deploy without asking for the newest image"
            die(f"the newest {one.image} cannot be found: {answer.reason}; nothing was changed; {remedy}", FAILED)
    for image, answer in dict.fromkeys((one.image, answer) for one, answer in answers.items() if answer.reason):
        if "@" in answer.image:
            warn(f"{image} keeps its digest: {answer.reason}")
        else:
            remedy = "for failover and rollback, send it with 'argosy image push'"
            warn(f"{image} is not fixed by digest: {answer.reason}; {remedy}")
    return {one.unit: answer.image for one, answer in answers.items()}


def _local_images(answers: Mapping[Wanted, Resolved]) -> list[str]:
    """The images that no registry has provided, so that the client's engine may have to."""
    return sorted({one.image for one, got in answers.items() if "@" not in got.image or names.is_borrowed(got.image)})


def _ask_cluster(session: ClientSession, application: str, wanted: list[Wanted]) -> Resolution:
    return session.fetch(image_verbs.RESOLVE.query(application, wanted), _seconds_for(session, wanted))


def _seconds_for(session: ClientSession, wanted: list[Wanted]) -> float:
    return max(session.timeout, RESOLVE_S * len({wish.image for wish in wanted}))


def _ask_again(
    session: ClientSession, application: str, answers: Mapping[Wanted, Resolved], present: Mapping[str, docker.Present]
) -> dict[Wanted, Resolved]:
    """New answers for the units that run the client's copy of a registry's image.

    The registry must have that copy too.  Otherwise it was built here, and a stranger may own its name in the registry.
    """
    stand_ins = [
        wish
        for wish, answer in answers.items()
        if wish.pull is Pull.MISSING and names.is_borrowed(answer.image) and registry_of(wish.image) != "localhost"
    ]
    copies = {wish: _pulled_as(wish.image, present.get(names.canonical(wish.image))) for wish in stand_ins}
    if not (doubtful := [wish for wish in stand_ins if copies[wish]]):
        return {}
    proofs = _ask_cluster(session, application, [Wanted(wish.unit, copies[wish], Pull.ALWAYS) for wish in doubtful])
    found = dict[Wanted, Resolved]()
    proven = list[Wanted]()
    for wish, proof in zip(doubtful, proofs.images, strict=True):
        found[wish] = Resolved(answers[wish].image, proof.reason)
        if not proof.reason and not names.is_reserved(proof.image):  # the cluster's own copy proves nothing
            proven.append(wish)
    if proven:
        newest = _ask_cluster(session, application, [Wanted(wish.unit, wish.image, Pull.ALWAYS) for wish in proven])
        found |= zip(proven, newest.images, strict=True)
    return found


def _pulled_as(image: str, copy: docker.Present | None) -> str:
    """The image with the digest by which the client's engine may have pulled it; empty if that knows none."""
    digests = copy.repo_digests if copy is not None else None
    return f"{image}@{digests[0].partition('@')[2]}" if digests else ""


def _warn_of_own_copies(answers: Mapping[Wanted, Resolved]) -> None:
    """The client's copy of an image that has a registry may be months old."""
    reasons = {wish.image: answer.reason for wish, answer in answers.items() if wish.pull is not Pull.NEVER}
    for image, reason in reasons.items():
        if reason and registry_of(image) != "localhost":
            warn(
                f"warning: {image} is taken from this computer, and may be outdated: {reason}. If it was pulled, the "
                "next deployment asks its registry again; 'pull_policy: never' makes this computer the only source"
            )


def _borrow(
    session: ClientSession,
    application: str,
    images: list[str],
    present: Mapping[str, docker.Present],
    architectures: list[str],
    dry_run: bool,
    sources: dict[str, docker.Present],
) -> dict[str, str]:
    """Push those images that the client's engine has, if the machines can run them; returns their new names."""
    pins = {}
    for image in images:
        own = present.get(names.canonical(image))
        if own is not None and any(manifest.runs_on(f"{own.os}/{own.architecture}", one) for one in architectures):
            with _exiting():
                outcome = push_from_engine(
                    session, own, names.borrowed(application, image), dry_run, shows_progress=True
                )
            _report(image, outcome)
            pins[image] = outcome.pinned
            sources[outcome.pinned] = own
    return pins


def _report(subject: str, outcome: Outcome) -> None:
    if outcome.sent:
        warn(f"{subject}: pushed as {outcome.image}; sent {format_size(outcome.sent)} of {format_size(outcome.size)}")


@dataclass
class _Built:
    """The images that a command has built, as units fix them."""

    by_file: dict[Path, str] = field(default_factory=dict)
    #: by their ImageTag=
    by_tag: dict[str, str] = field(default_factory=dict)
    #: the same images in the client's engine
    sources: dict[str, docker.Present] = field(default_factory=dict)

    def pinned(self, file: UnitFile) -> UnitFile:
        """The file with the images that it has built."""
        if not _has_build(file):
            return file
        folder = Path(file.path).parent.absolute()
        return with_pins(file, named_images(file), lambda named: self.by_file.get(folder / named.written, ""))


def _has_build(file: UnitFile) -> bool:
    return any(path.endswith(".build") for path in file.paths)


def _builds_of(
    session: ClientSession,
    files: list[UnitFile],
    application: str,
    secrets: Mapping[str, bytes],
    variables: Mapping[str, str],
) -> list[Build]:
    """Read the files' builds, and have the session expect what :func:`_build` asks; raises ``ImageError``."""
    if not any(map(_has_build, files)):
        return []
    builds = read_builds(filter(_has_build, files), application, secrets, variables)
    session.expect(platforms.query(application), *(image_verbs.SHOW.query(build.tag) for build in builds))
    return builds


def _build(
    session: ClientSession,
    builds: list[Build],
    application: str,
    dry_run: bool,
    held: ExitStack,
    refresh: bool = False,
    caches: Mapping[str, list[str]] | None = None,
) -> _Built:
    """Build the images, and push each while the others are built; raises ``ImageError``."""
    built = _Built()
    if not builds:
        return built
    platform = platforms.DefaultPlatform(session, application)
    for build in builds:
        build.wanted = platform.applied(build.wanted)
    builder = Builder(builds, refresh)
    with builder.running(held) as futures:
        outcomes = Sender(session, len(builds), dry_run).run(futures)
    builder.export_caches(caches or {})
    for build in builds:  # This order does not depend on which build was faster.
        _report(build.name, outcomes[build])
        pin = outcomes[build].pinned
        built.by_file[build.folder / build.name] = pin
        built.by_tag |= dict.fromkeys(map(names.canonical, build.local_tags), pin)
        built.sources[pin] = build.image
    return built
