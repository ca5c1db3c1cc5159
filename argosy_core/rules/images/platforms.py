"""What a cluster runs of an index: the images for its own platforms.  Pure.

An index gets a new digest whenever any platform is rebuilt. Releases still name the index, so that one file serves
every architecture, but updates compare the images in it. An index is rejected if it would bring a rejected image to any
architecture, because a rebuild for one does not repair another.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from .manifest import architecture_of

#: The digests of the images that the machines would run.  It is empty if they are not known.
Runnable = frozenset[str]


def runnable(platforms: Mapping[str, str], architectures: Collection[str]) -> Runnable:
    """Select from the platform of each digest, which is empty for an image without an index.

    ``architectures`` are systemd's names.  An empty one stands for a machine that may have any.
    """

    def is_wanted(platform: str) -> bool:
        is_native = "" in architectures or architecture_of(platform) in architectures
        return not platform or (platform.startswith("linux/") and is_native)

    return frozenset(digest for digest, platform in platforms.items() if is_wanted(platform))


def brings_nothing(new: Runnable, live: Runnable) -> bool:
    """Whether an index has no other image for the machines than the live one.  It may lack a platform for a while."""
    return bool(new) and new <= live
