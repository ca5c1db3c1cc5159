"""What the ranking of machines needs to know about images."""

from __future__ import annotations

from collections.abc import Iterator
from collections.abc import Set as AbstractSet
from contextlib import contextmanager

from ..images.holders import ImageHolders
from ..unitfile.container import pods
from ..unitfile.spec import UnitSpec

_UNKNOWN = ImageHolders()


def movable_image(spec: UnitSpec) -> str:
    """Return the image that a service needs on its next machine. Jobs, clones and global units get none in advance."""
    return fixed_image(spec) if spec.is_service else ""


def fixed_image(spec: UnitSpec) -> str:
    """Return the image that can be fetched before a unit starts, unless that is a clone's."""
    container = spec.container
    if container is None or container.is_sealed:
        return ""
    return "" if container.image == pods.IMAGE or "Image" in container.late_keys else container.image


class ImageFacts:
    """The stored records of images, decoded."""

    def __init__(self) -> None:
        self._records: dict[str, ImageHolders] = {}
        self._chooses_spares = False

    def update(self, image: str, value: bytes | None) -> None:
        """Apply an image's stored record; None means that it was deleted."""
        if value is None:
            self._records.pop(image, None)
        else:
            self._records[image] = ImageHolders.load(value)

    def record(self, image: str) -> ImageHolders:
        """Return what is known about an image."""
        return self._records.get(image, _UNKNOWN)

    def holders(self, spec: UnitSpec) -> AbstractSet[str]:
        """Return the ids of the machines that can start a unit without a download. They need not be alive."""
        return frozenset(self._of_unit(spec).machines)

    def failed_pulls(self, spec: UnitSpec) -> AbstractSet[str]:
        """Return the ids of the machines on which the pull of a unit's image has failed lately."""
        record = self._of_unit(spec)
        return frozenset(record.refused | record.passed_over if self._chooses_spares else record.refused)

    def _of_unit(self, spec: UnitSpec) -> ImageHolders:
        return self.record(spec.container.image) if spec.container is not None else _UNKNOWN

    @contextmanager
    def choosing_spares(self, is_choosing: bool) -> Iterator[None]:
        """Meanwhile, machines that cannot keep a spare image rank like those whose pull has failed."""
        self._chooses_spares = is_choosing
        try:
            yield
        finally:
            self._chooses_spares = False
