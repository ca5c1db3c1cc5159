"""Finds the image that a unit file names, and fixes it by digest with a drop-in.  Hosts and clients use this."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from msgspec.structs import replace

from argosy_core.rules.unitfile import names, parser, syntax
from argosy_core.rules.unitfile.container.section import ContainerSpec
from argosy_core.rules.unitfile.dialect import Dialect
from argosy_core.rules.unitfile.spec import UnitSpec

from ..operator.arguments import DropIn, UnitFile

#: The name of the drop-in; drop-ins apply in the order of their names.
DROP_IN = "~image"


class Named(NamedTuple):
    """The image of a unit, or of an instance that has drop-ins of its own."""

    unit: str
    written: str  # the value of Image=
    image: str  # what that stands for; empty if it differs between instances or machines
    spec: UnitSpec
    container: ContainerSpec
    settings: list[syntax.Setting]


def named_images(file: UnitFile) -> dict[str, Named]:
    """By instance, with an empty name for the file itself.  Invalid files are left out: hosts report them."""
    found = {}
    for instance, parts in {"": file.dropins, **file.instances}.items():
        try:
            unit = names.parse(names.parse(file.name).full.replace("@", f"@{instance}", 1)).full
            named = _named(unit, UnitFile(file.name, file.content, file.path, parts).merged()[0])
        except syntax.UnitFileError, names.NameError_:
            continue
        if named is not None:
            found[instance] = named
    return found


def _named(unit: str, text: str) -> Named | None:
    if "[Container]" not in text:
        return None
    try:
        spec = parser.load_as(unit, text, Dialect.CURRENT)
    except syntax.UnitFileError:
        if not parser.needs_legacy(unit, text):
            raise
        spec = parser.load_as(unit, text, Dialect.LEGACY)
    settings = syntax.read("", text).settings
    if not isinstance(spec, UnitSpec) or spec.container is None:
        return None
    values = {setting.section: setting.value.strip('"') for setting in settings if setting.key == "Image"}
    written = values.get("Container", "")
    varies = "Image" in spec.container.late_keys or "%" in written + values.get(f"Image {written}", "")
    return Named(unit, written, "" if varies else spec.container.image, spec, spec.container, settings)


def with_pins(file: UnitFile, named: dict[str, Named], pin_of: Callable[[Named], str]) -> UnitFile:
    """The file with the image that ``pin_of`` returns for each of ``named``, unless that is empty."""

    def pinned(instance: str, parts: list[DropIn]) -> list[DropIn]:
        one = named.get(instance)
        if one is None or (image := pin_of(one)) in ("", one.image):
            return parts
        section = f"Image {one.written}" if one.written.endswith(".image") and one.container.platform else "Container"
        return [*parts, DropIn(DROP_IN, f"[{section}]\nImage={image}\n")]

    instances = {instance: pinned(instance, parts) for instance, parts in file.instances.items()}
    return replace(file, dropins=pinned("", file.dropins), instances=instances)
