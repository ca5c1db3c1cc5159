"""Tells whether a machine is known to be unable to run an image.  In doubt, it is able.  Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from ..images.manifest import architecture_of
from ..unitfile.spec import UnitSpec

#: By application and image, the platforms that the image is available for, such as ``linux/amd64``.
ImagePlatforms = Mapping[str, Mapping[str, Sequence[str]]]
#: Architectures, as systemd names them.  A processor may run the programs of another architecture of its family.
_FAMILIES = {
    "x86-64": "x86",
    "x86": "x86",
    "arm64": "arm",
    "arm": "arm",
    "ppc64-le": "ppc64-le",
    "riscv64": "riscv64",
    "s390x": "s390x",
    "loongarch64": "loongarch64",
}


def family_of(architecture: str) -> str:
    """The family of a machine's architecture; empty if that is not known."""
    return _FAMILIES.get(architecture, "")


def refusal(spec: UnitSpec, architecture: str, known: ImagePlatforms) -> str:
    """Why a machine that has no emulator cannot run a unit's image; empty if it can, or if that is not known."""
    if spec.container is None or not (family := family_of(architecture)):
        return ""
    chosen = spec.container.platform
    platforms = [chosen] if chosen else known.get(spec.application, {}).get(spec.container.image, ())
    if not platforms or any(family_of(architecture_of(platform)) in (family, "") for platform in platforms):
        return ""
    return f"the image is only for {', '.join(platforms[:3])}, and the machine is {architecture} without an emulator"
