"""The image of a service: its name, or the file that builds it."""

from __future__ import annotations

import posixpath
import re
from contextlib import suppress

from ..images.names import canonical
from ..unitfile.container.build_file import secret_argument
from .context import Context, Unit
from .model import Build, Grant
from .passwords import Passwords, is_password
from .source import Kind
from .text import UnitText
lazy from ..container import dockerfile

_PULLS = {"": "", "missing": "", "if_not_present": "", "build": "", "always": "always", "never": "never"}
_REMOTE = re.compile(r"[a-z][a-z+-]*://|git@|github\.com/")


def translate(context: Context, unit: Unit, passwords: Passwords) -> None:
    """Add the keys about the image."""
    service = unit.service
    text = unit.text
    builder = _builder_of(context, unit)
    if builder is not None:
        text.add("build", "Image", f"{builder.stem}.build")
        text.note("build" if service.build else "image", "the image is built on this computer and sent to the cluster")
        if service.build and builder is unit:
            _write_build(context, unit, service.build, passwords)
        return
    if service.build:
        text.note("build", f"{service.image} is pulled and not built, because {_why_pulled(context, unit)}")
    if service.platform or service.image.endswith((".image", ".build")):
        file = context.add_companion(f"{unit.stem}.image", "Image", text.place)
        file.add("image", "Image", service.image)
        file.add("pull_policy", "Policy", "missing")
        for key, value in zip(("OS", "Arch", "Variant"), _platform(service.platform), strict=True):
            file.add("platform", key, value)
    text.add("image", "Image", f"{unit.stem}.image" if f"{unit.stem}.image" in context.companions else service.image)
    text.add("pull_policy", "Pull", _PULLS.get(service.pull_policy, ""))
    if service.pull_policy not in _PULLS:
        text.note("pull_policy", f"{service.pull_policy} has no effect: a release pins its images")


def tag_bases(context: Context) -> None:
    """Give Compose's name to each built image from which another is built; the client then builds it first."""
    built = [(one, one.service.build) for one in context.units.values() if not _why_pulled(context, one)]
    needed = {
        image
        for unit, build in built
        if build is not None
        for image in _needed_images(context, build) - {canonical(_name_of(context, unit))}
    }
    for unit, build in built:
        if build and canonical(name := _name_of(context, unit)) in needed and (builder := _builder_of(context, unit)):
            context.companions[f"{builder.stem}.build"].add("", "ImageTag", name)


def _name_of(context: Context, unit: Unit) -> str:
    return unit.service.image or f"{context.model.name}-{unit.name}".lower()


def _needed_images(context: Context, build: Build) -> set[str]:
    text = build.dockerfile_inline
    disk = context.source.disk
    file = posixpath.normpath(posixpath.join(build.context, build.dockerfile or "Dockerfile"))
    with suppress(OSError):  # the build reports it
        if not text and file.startswith("/") and disk.kind(file) is Kind.FILE:
            text = disk.read(file, dockerfile.BYTES_MAX).decode(errors="replace")
    arguments = {name: value for name, value in build.args.items() if value is not None}
    contexts = (_of_service(context, place) for place in build.additional_contexts.values())
    return dockerfile.needed_images(text, arguments, contexts)


def _of_service(context: Context, place: str) -> str:
    """A context of a build, with the image of the service if it names one."""
    unit = context.units.get(place.removeprefix("service:")) if place.startswith("service:") else None
    return place if unit is None else dockerfile.IMAGE_CONTEXT + _name_of(context, unit)


def _builder_of(context: Context, unit: Unit) -> Unit | None:
    """The first service that builds the image of a unit: it has the same build, or the name that the unit only uses."""
    service = unit.service
    image = unit.service.image
    if service.build and _why_pulled(context, unit):
        return None
    names = (image, image.removesuffix(":latest"), f"{image}:latest")
    for other in context.units.values():
        if service.build:
            is_same = (other.service.build, other.service.platform) == (service.build, service.platform)
        else:
            is_same = (other.service.image or f"{context.model.name}-{other.name}") in names
        if is_same and other.service.build and not _why_pulled(context, other):
            return other if service.build else _builder_of(context, other)
    return None


def _why_pulled(context: Context, unit: Unit) -> str:
    """Why a service that has a build runs the image of a registry, as it does with Compose; empty if it does not."""
    service = unit.service
    build = unit.service.build
    if build is None or not service.image or service.pull_policy in ("build", "never"):
        return ""
    if service.pull_policy == "always":
        return "pull_policy is always"
    file = posixpath.normpath(posixpath.join(build.context, build.dockerfile or "Dockerfile"))
    is_local = build.context.startswith("/") and not build.dockerfile_inline
    is_missing = is_local and context.kind(file, (*unit.text.place, "build")) is Kind.MISSING
    return f"{context.shown(file)} is missing" if is_missing else ""


def _platform(text: str) -> list[str]:
    parts = text.split("/", 2)
    parts = ["linux", *parts] if len(parts) == 1 and text not in ("", "linux") else parts
    return [*parts, "", ""][:3]


def _write_build(context: Context, unit: Unit, build: Build, passwords: Passwords) -> None:
    text = context.add_companion(f"{unit.stem}.build", "Build", (*unit.text.place, "build"))
    text.add("context", "SetWorkingDirectory", _location(context, text, "context", build.context))
    if build.dockerfile_inline:
        text.add_words("dockerfile_inline", "Inline", [build.dockerfile_inline])
    else:
        text.add("dockerfile", "File", build.dockerfile or "Dockerfile")
    text.add("target", "Target", build.target)
    text.add("network", "Network", build.network)
    text.add("pull", "Pull", "always" if build.pull else "")
    for name, value in build.args.items():
        if value and (is_password(name, value) or passwords.spans(value)):
            secret = context.add_secret(unit, f"build-{name}", value)
            text.add_words("args", "BuildArg", [f"{name}={secret_argument(secret)}"])
            text.warn("args", f"{name} is stored as a secret, but the image's history may show it; use build.secrets")
        elif value is not None:
            text.add_words("args", "BuildArg", [f"{name}={value}"])
    for name, value in build.labels.items():
        text.add_words("labels", "Label", [f"{name}={value}"])
    for grant in build.secrets:
        content = context.model.secrets.get(grant.source)
        if content is not None and content.environment:
            _add_secret_variable(context, text, grant, content.environment)
        elif content is None or not content.file:
            text.refuse("secrets", f"{grant.source}: a build secret must come from a file or a variable")
        else:
            text.add_words(
                "secrets", "Secret", [f"id={grant.target or grant.source},src={context.relative(content.file)}"]
            )
    _add_options(context, unit, build, text)
    if build.cache_to:
        context.build_caches[f"{unit.stem}.build"] = build.cache_to


def _add_secret_variable(context: Context, text: UnitText, grant: Grant, variable: str) -> None:
    """Only the build gets the value: it is neither written into a file nor stored in the cluster."""
    value = context.variable_of("secrets", grant.source)
    if value is None:
        text.refuse("secrets", f"{grant.source}: the variable {variable} is not set")
    elif context.build_variables.setdefault(variable, value) != value:
        text.refuse("secrets", f"{grant.source}: another build has a different value for {variable}; rename one")
    text.add_words("secrets", "Secret", [f"id={grant.target or grant.source},env={variable}"])


def _add_options(context: Context, unit: Unit, build: Build, text: UnitText) -> None:
    if len(build.platforms) > 1 and not unit.service.platform:
        text.note("platforms", "the image is built only for the machines' platform; set 'platform' to choose another")
    platform = unit.service.platform or (build.platforms[0] if len(build.platforms) == 1 else "")
    origin = "additional_contexts"
    options = {
        "platform": [platform] if platform else [],
        "cache-from": build.cache_from,
        "add-host": [line.replace("=", ":", 1) for line in build.extra_hosts],
        "shm-size": [str(build.shm_size)] if build.shm_size else [],
        "ssh": [re.sub(": ", "=", key).removesuffix("=") for key in build.ssh],
        "build-context": [
            f"{name}={_location(context, text, origin, place)}" for name, place in build.additional_contexts.items()
        ],
    }
    text.add_words("no_cache", "PodmanArgs", ["--no-cache"] if build.no_cache else [])
    for option, values in options.items():
        text.add_words("", "PodmanArgs", [f"--{option}={value}" for value in values])


def _location(context: Context, text: UnitText, origin: str, place: str) -> str:
    """A context of a build, as the file names it."""
    if (place := _of_service(context, place)).startswith("service:"):
        text.refuse(origin, f"{place} names no deployed service; choose its profile with --profile")
    if _REMOTE.match(place) or not place.startswith("/"):
        return place
    if context.kind(place, (*text.place, origin)) is Kind.MISSING:
        text.warn(origin, f"the folder {context.shown(place)} is missing, so the image cannot be built")
    return context.relative(place)
