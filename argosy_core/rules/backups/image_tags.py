"""The tags under which the images of an application's backup are restored.  Pure.

Units name a pushed image by its digest, so any tag will do.  One of the application needs no trust, whereas another
would decide what other applications run.
"""

from __future__ import annotations

from msgspec.structs import replace

from ..images import names
from ..images.usage import images_in
from .manifest import Image, Inventory


def of_application(application: str, image: Image, used_as: str) -> Image:
    """An image with the tag that the application has pushed it with, if its name in a unit shows that."""
    prefix = names.pinned(f"localhost/{application}/x", "").removesuffix("x@")
    if names.application_of(image.tag) == application or not used_as.startswith(prefix):
        return image
    return replace(image, tag=names.canonical(f"localhost/{application}/{names.split(used_as)[0][len(prefix) :]}"))


def for_restore(application: str, saved: Inventory, is_trusted: bool) -> Inventory:
    """An inventory whose images have tags of the application; a trusted one keeps the tags of ``image push``."""
    used = {names.pushed_digest(name): name for text in saved.contents.texts() for name in images_in(text)}
    images = []
    for image in (of_application(application, one, used.get(one.digest, "")) for one in saved.images):
        is_kept = is_trusted or names.application_of(image.tag) == application or image.digest not in used
        images.append(image if is_kept else replace(image, tag=names.canonical(names.borrowed(application, image.tag))))
    return replace(saved, images=images)


def for_clone(clone: str, saved: Inventory) -> Inventory:
    """An inventory whose images have tags of a clone, which are deleted with it."""
    images = [replace(one, tag=names.canonical(names.borrowed(clone, one.tag))) for one in saved.images]
    return replace(saved, images=images)
