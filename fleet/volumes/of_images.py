"""Names for the volumes that have none: those that an image declares, and those of Compose.  Pure.

The engine deletes such a volume with its container, and a unit gets a new container at each start.  With a name it is
a volume like any other, and ``MovableVolumes=`` lets it follow its unit.  See docs/decisions/54-image-volumes.md.
"""

from __future__ import annotations

import hashlib
import re

from ..unitfile.spec import UnitSpec

#: The most volumes of one image that get names.
PATHS_MAX = 16
_PATH_CHARS_MAX = 60
#: What ``Volume=`` takes literally.
_PATH = re.compile(r"(/[\w.+@=~-]+( [\w.+@=~-]+)*){1,32}")


def can_name(path: str) -> bool:
    """Whether a unit file can mount a volume at a normalized path."""
    return len(path) <= 1024 and _PATH.fullmatch(path) is not None


def name_of(service: str, replica: str, path: str) -> str:
    """The name within an application, like ``redis_1_data``; no volume of a Compose file has an underscore there."""
    plain = re.sub(r"[^a-z0-9]+", "-", path.lower())[-_PATH_CHARS_MAX:].strip("-")
    if path != "/" + plain.replace("-", "/"):  # another path may look the same
        plain += "-" + hashlib.sha256(path.encode()).hexdigest()[:6]
    return f"{service}_{replica}_{plain}"


def mounts(spec: UnitSpec) -> dict[str, str]:
    """The movable volumes of a container, by their mount points."""
    binds = (bind.split(":") for bind in (spec.container.binds if spec.container is not None else ()))
    return {target: source for source, target, *_ in binds if source in spec.movable_volumes}
