"""The causes of failures.

A failure has a reason, which is a sentence for people, and a cause, by which programs decide.

The reason may be reworded. A failure that nothing else explains is the application's, and that cause wins among
several, because holding back a good image costs less than deploying a bad one twice.
"""

from __future__ import annotations

import re
from enum import StrEnum

lazy from .own_registry import CLUSTER, is_reserved


class Cause(StrEnum):
    """What keeps a unit from working, or has ended a rollout or a release.  The values are stored."""

    #: The unit's own program, image or file.
    APPLICATION = "application"
    #: The image did not arrive; another attempt may succeed.
    REGISTRY = "registry"
    #: The registry no longer has the digest that the release names.
    IMAGE_DELETED = "image-deleted"
    #: No machine can take the unit.
    PLACEMENT = "placement"
    #: The unit's machine or its container engine does not respond.
    MACHINE = "machine"
    #: The private network is not ready.
    NETWORK = "network"
    #: A volume, a snapshot or a restore is not available.
    STORAGE = "storage"
    #: A person has asked for the rollback.
    CANCELED = "canceled"
    #: Another command has stopped, changed or destroyed the unit.
    COMMAND = "command"
    #: A later version has recorded a cause that this one does not have.
    UNKNOWN = "unknown"

    @classmethod
    def _missing_(cls, value: object) -> Cause | None:
        return cls.UNKNOWN if isinstance(value, str) else None

    @property
    def rejects_images(self) -> bool:
        """Whether a release that ends for this cause counts against its new images."""
        return self in (Cause.APPLICATION, Cause.CANCELED)


#: The causes of a start that lacks its image.
OF_PULLS = (Cause.REGISTRY, Cause.IMAGE_DELETED)
#: The words in which registries say that they do not have an image.
_ABSENT = ("manifest unknown", "not found")
#: The engine's words for an index that lacks the machine's platform.  With the containerd store, "not found" follows.
_NO_PLATFORM = re.compile(r"no matching manifest for (\S+)|no match for platform")


def cause_of_pull(image: str, answer: str) -> Cause:
    """The cause of a failed pull, from the answer of the engine or the registry."""
    has_registry_digest = "@" in image and not is_reserved(image)
    is_absent = any(words in answer for words in _ABSENT) and not _NO_PLATFORM.search(answer)
    return Cause.IMAGE_DELETED if has_registry_digest and is_absent else Cause.REGISTRY


def explained(answer: str) -> str:
    """The engine's answer to a pull, in plain words if the image is not published for the machine's platform."""
    found = _NO_PLATFORM.search(answer)
    if found is None:
        return answer
    platform = found[1] or "this machine's platform"
    return f"it is not published for {platform}; choose an image that is ({answer})"


#: How the messages in records from before 0.6.0 read.  These texts must not follow changes of today's messages.
_OLD_MESSAGES = {
    "no machine can take it": Cause.PLACEMENT,
    "it has no machine": Cause.PLACEMENT,
    "could not be pulled": Cause.REGISTRY,
    "it waits for the private network": Cause.NETWORK,
}


def is_gone(error: str) -> bool:
    """Whether a message stored before 0.6.0 shows that a registry has deleted the digest of a release."""
    is_absent = any(text in error for text in ("manifest unknown", "not found"))
    return (
        is_absent and re.search(rf"image (?!{re.escape(CLUSTER)})\S+@sha256:\S+ could not be pulled", error) is not None
    )


def cause_of_old_message(reason: str) -> Cause:
    """The cause of a failure that a host before 0.6.0 has recorded, with nothing but its reason."""
    if reason.startswith("an operator asked for it"):
        return Cause.CANCELED
    if is_gone(reason):
        return Cause.IMAGE_DELETED
    return next((cause for words, cause in _OLD_MESSAGES.items() if words in reason), Cause.APPLICATION)
